"""Why a call failed: what happened, what to do next, and whether anything changed."""

import re
from dataclasses import dataclass
from typing import Any

_CONTROL_CHARACTERS = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069]")


@dataclass(eq=False)
class HoldfastError(Exception):
    """A failed call. The subclasses are the causes that a caller may want to tell apart."""

    message: str
    what_to_do: str
    code: str | None = None
    """The server's `error`, such as `no_such_bucket`. None if no node has named one."""
    status: int | None = None
    state_changed: bool | None = False
    """None if a write may have taken effect."""
    request_id: str | None = None
    """Finds the request in the node's log."""

    def __post_init__(self) -> None:
        # Pickle calls the class with these, as when an error leaves a worker process.
        self.args = (self.message, self.what_to_do)

    def __str__(self) -> str:
        unknown = " The change may have been made." if self.state_changed is None else ""
        text = f"{self.message}.{unknown} Next step: {self.what_to_do}"
        # Messages quote the names of keys, whose control characters a terminal would act on.
        return _CONTROL_CHARACTERS.sub(lambda found: repr(found[0])[1:-1], text)


class UsageError(HoldfastError):
    """An argument or a setting is wrong."""


class HasSiblings(HoldfastError):
    """The key has concurrent versions. `Client.read_siblings` returns them."""


class Denied(HoldfastError):
    """The credentials are wrong or lack the right, or a lock or quota forbids the request."""


class NotFound(HoldfastError):
    """What the request names does not exist."""


class Conflict(HoldfastError):
    """The current state does not allow the request."""


class PreconditionFailed(HoldfastError):
    """The condition of the request does not hold."""


class Unavailable(HoldfastError):
    """No node answered, or too few. A retry may succeed."""


_BY_STATUS = {300: HasSiblings, 400: UsageError, 401: Denied, 403: Denied, 404: NotFound, 409: Conflict, 412: PreconditionFailed}
_BY_STATUS |= dict.fromkeys((502, 503, 504), Unavailable)


def from_answer(status: int, problem: dict[str, Any], request_id: str | None, is_write: bool) -> HoldfastError:
    """The problem is empty after a HEAD request, and if a proxy has answered."""
    return _BY_STATUS.get(status, HoldfastError)(
        message=problem.get("message", f"the answer has the status {status}"),
        what_to_do=problem.get("what_to_do", "see the log of the node, or of the proxy in front of it"),
        code=problem.get("error"),
        status=status,
        state_changed=is_write and problem.get("state_changed", None if status >= 500 else False),
        request_id=request_id,
    )
