"""Checkers for the safety and liveness properties of the design, one class for each property.

Start at `checker`. docs/internals/simulator.md lists the properties. `servability` decides which clients can
be served at all, so that the liveness checkers do not demand the impossible.
"""

from collections.abc import Sequence

from sim.checkers.checker import Checker, Patience, Violation
from sim.checkers.clients_are_served import ClientsAreServed
from sim.checkers.convergence import Convergence
from sim.checkers.ike_answers import QuestionsAreAnswered
from sim.checkers.key_holders import KeyHoldersAreFew
from sim.checkers.key_replacement import KeysAreReplaced
from sim.checkers.memory_is_bounded import MemoryIsBounded
from sim.checkers.moves import BystandersStay, MovedOncePerFailure, NoDismissal
from sim.checkers.records_survive import RecordsSurvive
from sim.checkers.replays import CorruptionIsRefused, NoReplayBeyondBound
from sim.checkers.sequence_numbers import (
    NoDoubleDelivery,
    NoSendingBeforeAnswer,
    NumbersAreUsedOnce,
    VectorsAreUsedOnce,
)
from sim.checkers.service import NothingLeavesUnsealed, OutagesAreShort
from sim.checkers.service_addresses import AddressesAreHeldOnce
from sim.checkers.single_owner import SingleOwner
from sim.world.cluster import Cluster

__all__ = ["CHECKERS", "SAFETY_CHECKERS", "Checker", "Patience", "Violation", "watch"]

SAFETY_CHECKERS: tuple[type[Checker], ...] = (
    NumbersAreUsedOnce,
    VectorsAreUsedOnce,
    NoSendingBeforeAnswer,
    NoDoubleDelivery,
    NothingLeavesUnsealed,
    NoReplayBeyondBound,
    CorruptionIsRefused,
    MovedOncePerFailure,
    BystandersStay,
    RecordsSurvive,
    MemoryIsBounded,
)
"""The checkers that do not assume that every session lasts."""
CHECKERS: tuple[type[Checker], ...] = (
    *SAFETY_CHECKERS,
    NoDismissal,
    ClientsAreServed,
    QuestionsAreAnswered,
    OutagesAreShort,
    SingleOwner,
    AddressesAreHeldOnce,
    KeyHoldersAreFew,
    KeysAreReplaced,
    Convergence,
)


def watch(
    cluster: Cluster, patience: Patience, kinds: Sequence[type[Checker]] = CHECKERS
) -> tuple[Checker, ...]:
    """Attach checkers to a cluster that has not started yet."""
    checkers = tuple(checker(cluster, patience) for checker in kinds)
    cluster.watchers.extend(checkers)
    return checkers
