"""What was measured."""

import msgspec


class Floor(msgspec.Struct, frozen=True, kw_only=True):
    """The same work in plain MessagePack and PyNaCl, in one process."""

    encoded_bytes_a_record: float
    kept_bytes_a_record: float
    """Of a dictionary of encoded records."""
    updates_a_second: float
    """Encoded, sealed, opened, decoded and kept twice, and both answers likewise."""
    copies_a_second: float
    """The same for one copy."""
    versions_bytes: int
    """The versions of the records that differ, said in full."""
    claims_s: float
    """Claims of all clients of one dead gateway, and their answers, encoded, sealed, opened and decoded."""


class Changes(msgspec.Struct, frozen=True, kw_only=True):
    """Records that changed, one after the other."""

    records: int
    a_second: float
    """Until both replicas acknowledged the last one."""
    a_cpu_second: float
    """Of CPU time of all three processes together."""


class Replication(msgspec.Struct, frozen=True, kw_only=True):
    """Three processes."""

    records: int
    owner_bytes_a_record: float
    replica_bytes_a_record: float
    """Growth of the resident set over all records, the mean of both replicas."""
    first_copies_s: float
    """From the first client's first state until both replicas acknowledged all."""
    requests: Changes
    """Of message IDs, as after every request of a client."""
    rekeys: Changes
    """Of a CHILD_SA, with its keys."""
    verdicts: int
    """Deaths that any of them believed in until then. Nobody had died."""
    again_s: float
    """From the start of a new boot of a replica, which holds nothing, until it acknowledged all."""
    longest_step_s: float
    """CPU time of the longest input that any of them handled until then: nobody hears of it meanwhile."""
    adopted_s: float
    """From the start of a new boot of the owner, whose clients are all there, until all are its own again and
    both replicas have acknowledged that."""
    longest_adoption_step_s: float
    """The same as before, of the owner meanwhile."""


class AntiEntropy(msgspec.Struct, frozen=True, kw_only=True):
    """One owner and one replica."""

    records: int
    differences: int
    found: int
    questions: int
    """Of the owner."""
    round_trips: int
    """One after the other: of the longest chain in which each question waited for the answer before it."""
    sealed_bytes: int
    """Both ways, without the records that are sent again."""


class Planning(msgspec.Struct, frozen=True, kw_only=True):
    """Takers of one dead gateway's clients."""

    clients: int
    first_install_s: float
    """From the verdict to the first InstallClient: the taker, the other replica and 0.1 ms of network each
    way, each gateway with a processor of its own."""
    longest_step_s: float
    """CPU time of the longest input handled meanwhile."""
    all_planned_s: float
    """CPU time of the taker until all clients wait for their turn to be installed."""


class StateFigures(msgspec.Struct, frozen=True, kw_only=True):
    """Everything in the table."""

    floor: Floor
    replication: Replication
    anti_entropy: AntiEntropy
    planning: Planning
