"""An answer whose body is read as it arrives."""

import json
from collections.abc import Iterator
from http.client import HTTPException, HTTPResponse, IncompleteRead
from typing import Any, Self

from .errors import Unavailable

PIECE_BYTES = 1 << 18


class Response:
    """Read it to its end or close it, as a `with` block does. A body that is cut off raises `Unavailable`."""

    def __init__(self, raw: HTTPResponse) -> None:
        self._raw = raw
        self.status = raw.status
        self.headers = raw.headers
        self.context = raw.getheader("holdfast-context")

    def read(self, size: int = -1) -> bytes:
        """Returns at most `size` bytes, or all that is left."""
        try:
            data = self._raw.read() if size < 0 else self._raw.read1(size)
            # `read1` takes an early end of the connection for the end of the body.
            if size and not data and self._raw.length:
                raise IncompleteRead(data, self._raw.length)
            return data
        except (OSError, HTTPException) as error:
            self.close()
            raise Unavailable(f"the answer was cut off: {error!r}", "send the request again") from error

    def __iter__(self) -> Iterator[bytes]:
        with self:
            while piece := self.read(PIECE_BYTES):
                yield piece

    def events(self) -> Iterator[tuple[str, Any]]:
        """The name and the JSON of each server-sent event. A node puts the JSON on one line."""
        name, rest = "message", b""
        for piece in self:
            *lines, rest = (rest + piece).split(b"\n")
            for line in lines:
                if line.startswith(b"event:"):
                    name = line[6:].strip().decode()
                elif line.startswith(b"data:"):
                    yield name, json.loads(line[5:])
                    name = "message"

    def close(self) -> None:
        self._raw.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
