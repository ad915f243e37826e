"""The files that `gossipsa genkey` and `gossipsa authority` make are all that an observer needs."""

import subprocess
import sys
from pathlib import Path

import pytest

from examples.observer.form import Garbage
from examples.observer.identity import read_files
from gossipsa.cli import main

ROOT = Path(__file__).parents[2]


@pytest.fixture
def files(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> tuple[Path, Path, Path]:
    key, identity, trust = (tmp_path / name for name in ("observer.key", "observer.identity", "trust"))
    authority = ["--key", str(tmp_path / "authority.key"), "--trust", str(trust)]
    assert main(["authority", "init", *authority, "--no-passphrase", "--mesh", "example"]) == 0
    capsys.readouterr()
    assert main(["genkey", "--out", str(key)]) == 0
    request = next(word for word in capsys.readouterr().out.split() if word.startswith("gossipsa-request:"))
    issue = ["--name", "observer", "--site", "ams1", "--request", request, "--out", str(identity)]
    assert main(["authority", "issue", *authority, *issue]) == 0
    return key, identity, trust


def test_files_of_a_gateway_are_read(files: tuple[Path, Path, Path]) -> None:
    own = read_files(*files).own
    assert (own.mesh, own.name, own.site) == ("example", "observer", "ams1")


def test_what_is_wrong_with_a_file_is_said(files: tuple[Path, Path, Path], tmp_path: Path) -> None:
    key, identity, trust = files
    with pytest.raises(Garbage, match="must hold one line that begins with gossipsa-identity:"):
        read_files(key, trust, identity)
    other = tmp_path / "other.key"
    assert main(["genkey", "--out", str(other)]) == 0
    with pytest.raises(Garbage, match="belongs to another private key"):
        read_files(other, identity, trust)
    key.chmod(0o644)
    with pytest.raises(Garbage, match="chmod 600"):
        read_files(key, identity, trust)


def test_command_refuses_an_address_that_is_none() -> None:
    command = [sys.executable, "-m", "examples.observer", "--key", "k", "--identity", "i", "--trust", "t"]
    ended = subprocess.run(
        [*command, "--listen", "here", "192.0.2.1:7946"],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
    )
    assert ended.returncode == 2
    assert "'here': write it as 192.0.2.10:7946" in ended.stderr


def test_observer_imports_nothing_of_gossipsa() -> None:
    """With the package out of reach, the whole observer can be loaded all the same."""
    code = "import sys; sys.modules['gossipsa'] = None; import examples.observer.__main__"
    subprocess.run([sys.executable, "-c", code], cwd=ROOT, check=True)
