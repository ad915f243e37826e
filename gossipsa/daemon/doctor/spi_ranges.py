"""Checks that each gateway's charon takes its inbound SPIs from a range of its own.

A standby refuses a client whose inbound SPI it already uses.
"""

from collections.abc import Iterator, Mapping
from contextlib import suppress

from gossipsa.daemon.doctor.charon_facts import CharonFacts
from gossipsa.findings import Check, Finding, GatewayDigest, Outcome, named, not_checked, warning

type SpiRange = tuple[int, int]
"""The first and the last SPI."""

SPI_SETTINGS = ("charon.spi_min", "charon.spi_max")
DEFAULT_RANGE = (0xC000_0000, 0xCFFF_FFFF)
_SLICE_SPIS = 1 << 24
SLICES = tuple((first, first + _SLICE_SPIS - 1) for first in range(*DEFAULT_RANGE, _SLICE_SPIS))
"""The ranges that `gossipsa setup` assigns.

They divide charon's default range, because drills use lower SPIs, and gossipsa derives reqids from the last
28 bits. They are large, because charon can assign an SPI again while a client that has moved still uses it.
"""
_HARM = "a standby refuses a client whose SPI it already uses"


def configured_range(settings: Mapping[str, str]) -> SpiRange | None:
    """The range by strongswan.conf; None if neither end is set. charon ignores a value that is no number."""
    if not any(settings.get(name) for name in SPI_SETTINGS):
        return None
    ends = list(DEFAULT_RANGE)
    for index, name in enumerate(SPI_SETTINGS):
        text = settings.get(name, "").lower()
        with suppress(ValueError):
            ends[index] = int(text, 16 if text.startswith("0x") else 10) % 2**32
    return min(ends), max(ends)


def overlap(one: SpiRange, other: SpiRange) -> bool:
    return one[0] <= other[1] and other[0] <= one[1]


def check_spi_range(charon: CharonFacts) -> Iterator[Outcome]:
    """Check this gateway. Its strongswan.conf must be known."""
    files = charon.configuration
    if configured_range(files.settings) is None:
        yield warning(
            Check.KERNEL,
            f"charon has no range of SPIs of its own, and {_HARM}",
            "run `gossipsa setup` again, or give each gateway another range with "
            f"{' and '.join(SPI_SETTINGS)}: see docs/installation.md",
        )
        return
    if ignored := next((each for each in SPI_SETTINGS if each in files.overridden), None):
        yield warning(
            Check.KERNEL,
            f"charon ignores the range of SPIs in {files.overridden[ignored]}, because "
            f"{files.origins[ignored]} sets another",
            f"delete {' and '.join(SPI_SETTINGS)} from the file whose range you do not want",
        )
    with suppress(OSError):
        # Not the time of modification, which setup keeps when it adds a range.
        changed_ns = max(files.origins[it].stat().st_ctime_ns for it in SPI_SETTINGS if it in files.origins)
        if changed_ns > charon.vici_path.stat().st_mtime_ns:
            yield not_checked(
                Check.KERNEL,
                reason="the file with charon's range of SPIs has changed since charon started",
                remedy="a new range takes effect when charon next starts",
            )


def compare_spi_ranges(gateways: Mapping[str, GatewayDigest]) -> Iterator[Finding]:
    """Gateways without a range are left out, because `check_spi_range` reports them."""
    ranges = {name: each.spi_range for name, each in sorted(gateways.items()) if each.spi_range}
    if len(gateways) > len(SLICES):
        # setup gives charon's default range to the gateways for which no slice is left.
        ranges = {name: each for name, each in ranges.items() if each != DEFAULT_RANGE}
    for name, own in ranges.items():
        if others := [other for other, each in ranges.items() if other != name and overlap(own, each)]:
            yield warning(
                Check.KERNEL,
                f"its range of SPIs, {own[0]:#x} to {own[1]:#x}, overlaps that of {named(others)}: {_HARM}",
                "on one of them, run `gossipsa setup` again. If you have set the ranges yourself, change "
                f"{' and '.join(SPI_SETTINGS)}",
                gateway=name,
            )
