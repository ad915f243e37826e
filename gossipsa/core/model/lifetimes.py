"""What the IKE daemon reports of an SA's deadlines."""

import msgspec


class ListedLifetime(msgspec.Struct, frozen=True, gc=False):
    """The timers that the IKE daemon runs for one SA. After an import, they are not the negotiated ones."""

    spi: int
    """The outbound SPI of a CHILD_SA, or `spi_of` an IKE_SA."""
    at_ns: int
    """When the timers began, on the core's clock."""
    rekey_s: int
    hard_s: int = 0
    """As in `Lifetime`."""
