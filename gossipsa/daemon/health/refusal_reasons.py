"""Explains refused mesh identities, on the gateway that refuses and on the one that is refused."""

from collections.abc import Iterator

from gossipsa.daemon.health.conditions import Condition, Reason, reason
from gossipsa.findings import Check
from gossipsa.status import GatewayStatus

_NEW_KEY = (
    "join the new gateway again, with `gossipsa setup --invite` on a member. In a mesh without `setup`, "
    "create a new key with `gossipsa authority enrolment-key`, and run `gossipsa enrol` with it there"
)
_OWN_NAME = "give each host its own name and mesh identity, or stop gossipsa on the host that was replaced"
_EXPLANATIONS = {
    "unknown authority": (
        "its mesh identity is from an unknown authority",
        "admit all gateways with one authority, and install its newest list with `gossipsa trust FILE`",
    ),
    "revoked": ("its mesh identity is revoked", "stop gossipsa there, and remove it from `mesh.seeds`"),
    "not yet valid": ("its mesh identity is not valid yet", "synchronise the clocks of both hosts (NTP)"),
    "expired": (
        "its mesh identity has expired",
        "run `gossipsa authority renew`, then `gossipsa renew FILE` on any gateway",
    ),
    "our own name": ("both hosts have the same name", _OWN_NAME),
    "superseded": ("another host has the same name, with a mesh identity that replaces this one", _OWN_NAME),
    "beyond its enrolment key": ("its enrolment key does not allow its name or date", _NEW_KEY),
    "enrolment key expired": ("its enrolment key has expired", _NEW_KEY),
    "enrolment key used up": ("its enrolment key is used up", _NEW_KEY),
    "enrolment key closed": (
        "its enrolment key was closed, by a cancellation or the revocation of a gateway",
        _NEW_KEY,
    ),
}


def refusal_reasons(status: GatewayStatus, *, is_alone: bool) -> Iterator[Reason]:
    """Introductions are not authenticated, so a refusal is only a warning while the gateway has peers."""
    for each in status.refusals:
        unknown = (each.reason, "see the event `identity-refused` on the gateway that refuses")
        why, remedy = _EXPLANATIONS.get(each.reason, unknown)
        other, condition = f"{each.gateway} at {each.address}", Condition.GATEWAY_REFUSED
        if each.refuses_us:
            cause = f"is refused by {other}: {why}"
            condition = Condition.IDENTITY_REFUSED if is_alone else condition
        else:
            cause, remedy = f"refuses {other}: {why}", f"if that host is yours, {remedy}"
        yield reason(condition, Check.MESH, status.name, cause, remedy)
