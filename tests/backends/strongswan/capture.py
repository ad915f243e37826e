"""The recorded HA datagrams of real gateways; see PROVENANCE.md beside them."""

from dataclasses import dataclass
from functools import cache
from pathlib import Path

from gossipsa.backends.strongswan.ha.ha_attributes import WireFormat, wire_formats_of_version
from gossipsa.backends.strongswan.ha.ha_codec import HaMessage, decode
from tests.vectors.strongswan_capture import DIRECTORY

RELEASED, FIXED = wire_formats_of_version("5.9.8")
"""As it was released, and with the fix of CVE-2026-132819."""

FORMATS = tuple(
    wire_format for release in ("5.9.8", "6.0.1", "6.0.2") for wire_format in wire_formats_of_version(release)
)
"""Every one that there is."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CaptureLine:
    """One datagram; seconds since the first."""

    name: str
    time_s: float
    data: bytes
    wire_format: WireFormat

    @property
    def message(self) -> HaMessage:
        return decode(self.data, self.wire_format, byteorder="little")


@cache
def capture_lines() -> tuple[CaptureLine, ...]:
    """Three clients that connect, rekey, and disconnect in part."""
    return _lines(DIRECTORY, RELEASED)


@cache
def fixed_capture_lines() -> tuple[CaptureLine, ...]:
    """A client with an identity of 291 bytes that connects and disconnects."""
    return _lines(DIRECTORY.with_name("strongswan-5.9.8-fixed"), FIXED)


def _lines(directory: Path, wire_format: WireFormat) -> tuple[CaptureLine, ...]:
    lines = (directory / "ha-messages.txt").read_text().splitlines()
    start = float(lines[0].split()[0])
    return tuple(
        CaptureLine(
            name=f"line{number}",
            time_s=float(line.split()[0]) - start,
            data=bytes.fromhex(line.split()[-1]),
            wire_format=wire_format,
        )
        for number, line in enumerate(lines, start=1)
    )
