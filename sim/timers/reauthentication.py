"""A model of the daemon's `ReauthenticationTask`, which needs trio and VICI and so cannot run here."""

from collections.abc import Callable

from sim.engine.virtual_clock import SECOND_NS
from sim.timers.timed_daemon import timed
from sim.world.host import Host

_ROUNDING_NS = 2 * SECOND_NS


def enforce_deadlines(host: Host, deadlines_ns: Callable[[str], tuple[int | None, int | None]]) -> None:
    """Delete the imported IKE_SAs that are `over_time` past the deadline with which their client connected.

    Args:
        deadlines_ns: by client, without and with `over_time`. They stand for the attachments of its record.
    """
    if host.process is None or not host.process.is_running:
        return
    for known in tuple(host.ike_daemon or ()):
        session, (due_ns, end_ns) = timed(known.session), deadlines_ns(known.name)
        if due_ns is None or session.reauth_ns is None or session.reauth_ns <= due_ns + _ROUNDING_NS:
            continue
        is_over = end_ns is not None and host.clock.now_ns >= end_ns + _ROUNDING_NS
        if is_over and not session.is_deleting:
            session.expire()
