"""Each service address has one holder."""

from sim.checkers.checker import RestChecker
from sim.engine.virtual_clock import SECOND_NS


class AddressesAreHeldOnce(RestChecker):
    """In a settled mesh, exactly one gateway has each service address."""

    moving_ns = 3 * SECOND_NS
    """During a switchover or failback, no gateway has the address for a moment."""

    def check(self) -> None:
        for address, holders in self.cluster.address_holders().items():
            if len(holders) != 1:
                raise self.violated(f"{' and '.join(holders) or 'no gateway'} has {address}")
