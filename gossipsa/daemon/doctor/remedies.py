"""Wording that the remedies of several checks share."""

from gossipsa.daemon.doctor.charon_facts import CharonFacts

FILE_OF_INIT = "gossipsa.conf"
"""The file in strongswan.d that `gossipsa setup` and `init` write."""
RUN_INIT = "run `gossipsa setup` again (or `init`, if you used that)"
RESTART_CHARON = "restart charon (this disconnects its clients)"


def reload_command(charon: CharonFacts, connection: str) -> str:
    """The command that makes charon read a changed connection."""
    return "ipsec reload" if charon.is_from_ipsec_conf(connection) else "swanctl --load-all"
