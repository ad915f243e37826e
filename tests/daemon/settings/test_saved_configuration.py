"""Configuration files as people save them: read all the same, or refused with line, cause and remedy."""

from pathlib import Path

import pytest

from gossipsa.daemon.config import load_configuration
from gossipsa.errors import ConfigurationError

TEXT = '# Gateway Zürich\nkernel = "memory"\nike = "none"\n\n[gateway]\nlisten = "192.0.2.1:7946"\n'


@pytest.mark.parametrize(
    "data",
    [
        TEXT.encode("utf-8-sig"),
        TEXT.encode("utf-16"),
        TEXT.replace("\n", "\r\n").encode(),
        TEXT.replace("\n", "\r").encode(),
    ],
    ids=["byte-order mark", "UTF-16", "CR LF", "CR"],
)
def test_any_editor_will_do(tmp_path: Path, data: bytes) -> None:
    file = tmp_path / "gossipsa.toml"
    file.write_bytes(data)
    assert str(load_configuration(file).listen) == "192.0.2.1:7946"


@pytest.mark.parametrize(
    ("data", "complaint"),
    [
        (TEXT.encode("latin-1"), "line 1: is not valid UTF-8; save the file as UTF-8"),
        (TEXT.replace(" = ", "\N{NO-BREAK SPACE}= ").encode(), "contains a no-break space"),
        (
            TEXT.replace('"none"', "\N{LEFT DOUBLE QUOTATION MARK}none”").encode(),
            "contains a curly quotation mark",
        ),
        (f"{TEXT}capacity = 1{'0' * 400}\n".encode(), "gateway.capacity: "),
        (
            f"{TEXT}[takeover]\nhold_ms = 1{'0' * 400}\n".encode(),
            "takeover.hold_ms: is too large",
        ),
    ],
)
def test_what_cannot_be_read_is_told_with_its_remedy(tmp_path: Path, data: bytes, complaint: str) -> None:
    file = tmp_path / "gossipsa.toml"
    file.write_bytes(data)
    with pytest.raises(ConfigurationError) as refused:
        load_configuration(file)
    assert str(refused.value).startswith(f"{file}: ")
    assert complaint in str(refused.value)
