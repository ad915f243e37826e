"""Passes the admin requests of applications to `Applications`."""

from functools import partial

from gossipsa.daemon.admin.request import Request, RequestError, client_of
from gossipsa.daemon.features.applications.requests import Applications
from gossipsa.daemon.features.task import Daemon, Task

ATTACHMENT_OPERATIONS = ("attach", "detach", "attachments")


class ApplicationsTask(Task):
    def __init__(self, daemon: Daemon) -> None:
        super().__init__()
        applications = Applications(daemon.owned)
        self.streams["watch"] = applications.watch
        for operation in ATTACHMENT_OPERATIONS:
            self.requests[operation] = partial(serve_attachments, applications)


async def serve_attachments(applications: Applications, request: Request) -> object:
    """Answer one of `ATTACHMENT_OPERATIONS`. Raises GossipsaError."""
    client = client_of(request)
    if request.op == "attachments":
        return {"attachments": applications.attachments(client)}
    if request.op == "attach" and request.value is None:
        raise RequestError("the request `attach` needs the field `value`; use `detach` to delete a value")
    return {"replicas": await applications.attach(client, request.name or "", request.value)}
