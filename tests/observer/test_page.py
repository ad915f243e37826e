"""The specification covers every message, and its code and constants are those of the daemon."""

import math
import re
from pathlib import Path
from random import Random
from typing import get_args

from gossipsa.core.mesh.mesh_message import MeshMessage
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.core.model.settings import TakeoverSettings
from gossipsa.core.replication.iblt import cell_indexes
from gossipsa.core.swim.messages import Message

PAGE = Path(__file__).parents[2] / "docs" / "internals" / "protocol.md"
FIRST_OPTIONAL = 80


def test_cells_are_those_of_the_daemon() -> None:
    (code,) = re.findall(r"```python\n(.*?)```", PAGE.read_text(), re.DOTALL)
    said: dict[str, object] = {"math": math}
    exec(code, said)
    cells_of = said["cells_of"]
    assert callable(cells_of)
    random = Random(0)
    for symbol in [1, (1 << 64) - 1, *(random.getrandbits(64) for _ in range(2_000))]:
        assert list(cells_of(symbol, 16_384)) == list(cell_indexes(symbol, end=16_384))


def test_every_message_is_specified_or_optional() -> None:
    """An optional message needs only its entry in the generated reference."""
    text, reference = PAGE.read_text(), PAGE.with_name("protocol-messages.md").read_text()
    assert f"All messages with a number of {FIRST_OPTIONAL} or more are OPTIONAL." in text
    for kind in (*get_args(MeshMessage), *get_args(Message)):
        number, name = kind.__struct_config__.tag, kind.__name__
        if number < FIRST_OPTIONAL:
            assert f"`{name}`" in text, f"specify {name}, or give it a number of {FIRST_OPTIONAL} or more"
        else:
            assert re.search(rf"^### {number} {name}\n\n\S", reference, re.MULTILINE), name


def test_every_reason_for_a_refusal_is_specified() -> None:
    assert [reason for reason in IneligibleReason if f"`{reason}`" not in PAGE.read_text()] == []


def test_timers_are_the_defaults_of_the_daemon() -> None:
    rows = re.findall(r"^\| ([A-Z_]+) \| (?:2 RTT \+ )?([\d.]+) (ms|s|h) \|", PAGE.read_text(), re.MULTILINE)
    unit_ns, defaults = {"ms": 1e6, "s": 1e9, "h": 3_600e9}, TakeoverSettings()
    assert {name: float(value) * unit_ns[unit] for name, value, unit in rows} == {
        "PROBE_INTERVAL": defaults.ike_probe_interval_ns,
        "PROBE_WAIT": defaults.ike_probe_wait_ns,
        "VETO": defaults.ike_veto_ns,
        "CLAIM_WAIT": defaults.claim_wait_ns,
        "CLAIM_RETRY": defaults.claim_retry_ns,
        "RETRY": defaults.hold_retry_ns,
        "HOLD": defaults.hold_ns,
    }


def test_cited_sections_exist() -> None:
    text = PAGE.read_text()
    sections = set(re.findall(r"^#+ ([\d.]+)\. ", text, re.MULTILINE))
    observer = (file.read_text() for file in (PAGE.parents[2] / "examples/observer").rglob("*.py"))
    citing = re.sub(r"RFC\s\d+\ssection", "", "".join((text, *observer)))
    assert set(re.findall(r"[Ss]ection\s(\d+(?:\.\d+)?)", citing)) <= sections
