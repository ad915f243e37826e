from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from msgspec.structs import force_setattr

from gossipsa.daemon._admin import admin
from gossipsa.daemon._features.applications.requests import Applications
from gossipsa.daemon._features.applications.task import ATTACHMENT_OPERATIONS, serve_attachments


class AdminActions(admin.AdminActions, frozen=True, kw_only=True):
    """The callbacks that implement the admin operations, with a field for each feature."""

    applications: Applications | None = None
    verify: Callable[[Sequence[str], str | None], Awaitable[object]] | None = None

    def __post_init__(self) -> None:
        requests, streams = {}, {}
        if self.applications is not None:
            requests = dict.fromkeys(ATTACHMENT_OPERATIONS, partial(serve_attachments, self.applications))
            streams = {"watch": self.applications.watch}
        if self.verify is not None:
            requests["verify"] = lambda request: self.verify(request.targets, request.about)
        force_setattr(self, "requests", requests)
        force_setattr(self, "streams", streams)
