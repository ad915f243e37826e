"""Judges whether RADIUS accounting would survive a failover."""

from collections.abc import Iterator, Sequence

from gossipsa.daemon.health.conditions import Condition, Reason, reason
from gossipsa.findings import Check, named
from gossipsa.plain_text import plural
from gossipsa.status import GatewayStatus, RadiusStatus


def radius_reasons(statuses: Sequence[GatewayStatus]) -> Iterator[Reason]:
    """Each gateway's own problems, and the gateways that could not continue the others' sessions."""
    with_radius = sorted(status.name for status in statuses if status.radius is not None)
    for status in statuses if with_radius else ():
        problems = [_no_server(with_radius)] if status.radius is None else _problems(status.radius)
        for cause, remedy in problems:
            yield reason(Condition.RADIUS_ACCOUNTING, Check.CHARON, status.name, cause, remedy)


def _no_server(others: Sequence[str]) -> tuple[str, str]:
    return (
        f"cannot continue the RADIUS sessions of {named(others)}: clients that move here lose their "
        "accounting and Session-Timeout",
        "name the server in charon.plugins.eap-radius there, and keep `[radius] enabled` on",
    )


def _problems(radius: RadiusStatus) -> Iterator[tuple[str, str]]:
    if radius.capture_problem:
        yield (
            f"cannot observe charon's RADIUS packets: {radius.capture_problem}",
            "check the server's name, and that gossipsa has CAP_NET_RAW and may open AF_PACKET sockets",
        )
    if radius.unknown:
        yield (
            f"RADIUS accounting would not survive a move for {plural(radius.unknown, 'client')}, whose Start "
            "gossipsa did not observe",
            "wait for charon's next Interim-Update, or have these clients reconnect. If new clients are "
            "affected too, see the manual's page on RADIUS",
        )
    if radius.server_problem:
        yield (
            f"RADIUS accounting requests are not answered ({radius.server_problem})",
            "check that the server is running, and accepts this gateway as a client with this secret",
        )
