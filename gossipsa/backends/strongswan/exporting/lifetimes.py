"""Combines the `rekey_time` values that charon has loaded with the other timers in its files. No IO."""

from gossipsa.backends.strongswan.files.lifetime_settings import ConfiguredLifetimes
from gossipsa.backends.strongswan.vici.sa_listing import Connections, rekey_times
from gossipsa.core.model.inputs import RekeyTimesListed


def listed_lifetimes(connections: Connections, configured: ConfiguredLifetimes) -> RekeyTimesListed:
    """A file counts only if it yields the loaded `rekey_time`: a wrong lifetime could end a session early.

    A child is left out of `seconds`, and so rekeyed after each move, if its keys could outlive a limit.
    """
    seconds, lifetimes = rekey_times(connections), {}
    for name, connection in connections.items():
        for child in ("", *connection.children):
            # charon may list a `conn` of ipsec.conf as a child of another one.
            found = configured.get((name, child)) or (configured.get(("", child)) if child else None)
            loaded_s = seconds.get((name, child))
            if found is not None and loaded_s in (None, found.lifetime.rekey_s):
                lifetimes[name, child] = found.lifetime
                is_bounded = not found.has_volume_limit
            else:
                is_bounded = bool(loaded_s) or not child
            if not is_bounded:
                seconds.pop((name, child), None)
    return RekeyTimesListed(seconds=seconds, lifetimes=lifetimes)
