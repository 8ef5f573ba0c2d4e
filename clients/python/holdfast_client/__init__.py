"""A typed client for the REST API of Holdfast. The manual is docs/use/python.md in Holdfast's repository."""

from . import models
from .client import Client, Sibling, SiblingSet
from .errors import Conflict, Denied, HasSiblings, HoldfastError, NotFound, PreconditionFailed, Unavailable, UsageError
from .operations import VERSION
from .response import Response
from .signature import AccessKey, AdminToken

__version__ = VERSION
__all__ = [
    "AccessKey",
    "AdminToken",
    "Client",
    "Conflict",
    "Denied",
    "HasSiblings",
    "HoldfastError",
    "NotFound",
    "PreconditionFailed",
    "Response",
    "Sibling",
    "SiblingSet",
    "Unavailable",
    "UsageError",
    "models",
]
