"""The libraries that the Debian packages bundle, as pinned in bundled.txt."""

import hashlib
import re
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path

PINS = Path(__file__).with_name("bundled.txt")
_HEADER = """\
# The libraries in the Debian packages. `make bundled` generates this file from constraints.txt.
# revision: {}
# SHA-256 of interpreter.txt: {}
"""


def revision(pins: Path = PINS) -> int:
    """The last number of the packages' version."""
    return int(re.findall(r"(?m)^# revision: (\d+)$", pins.read_text())[0])


def pin_of(library: str) -> str:
    """The lines with one library's version and hashes."""
    name = re.sub(r"[-.]", "_", library.lower())
    return str(re.findall(rf"(?m)^{name}==.*\n(?: .*\n)*", PINS.read_text())[0])


def write_pins(wheels: Iterable[Path], interpreter_pins: bytes, pins: Path = PINS) -> None:
    """Pin these wheels. A change here or in the interpreter raises the revision, so that apt upgrades."""
    hashes = defaultdict(list)
    for wheel in sorted(wheels):
        name, version, *_ = wheel.name.lower().split("-")
        hashes[f"{name}=={version}"].append(f"--hash=sha256:{hashlib.sha256(wheel.read_bytes()).hexdigest()}")
    text = "".join(" \\\n    ".join([pin, *each]) + "\n" for pin, each in sorted(hashes.items()))
    digest = hashlib.sha256(interpreter_pins).hexdigest()
    if pins.read_text() != _HEADER.format(revision(pins), digest) + text:
        pins.write_text(_HEADER.format(revision(pins) + 1, digest) + text)
