"""What the clients of one pair measured."""

import itertools

import msgspec

FINDINGS_FILE = "findings.json"
GOSSIPSA, KEEPALIVED = "gossipsa", "keepalived"
TITLES = {GOSSIPSA: "gossipsa", KEEPALIVED: "keepalived alone"}
PING_INTERVAL_S = 0.05


class Outcome(msgspec.Struct, frozen=True, kw_only=True):
    """One client, from just before a fault until the failed gateway is the standby."""

    client: str
    replies_s: list[float]
    """When its pings were answered, in seconds since the fault."""
    ended_s: float
    has_traffic: bool
    """Its pings were answered at the end."""
    kept_session: bool
    kept_download: bool
    download_pause_s: float

    @property
    def gaps(self) -> list[tuple[float, float]]:
        """The start and end of each period between replies."""
        return list(itertools.pairwise([*self.replies_s, self.ended_s]))

    @property
    def outage_s(self) -> float:
        return max(end - start for start, end in self.gaps)


Findings = dict[str, list[Outcome]]
"""By the name of the fault."""
