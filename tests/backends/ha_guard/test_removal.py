"""Uninstalling leaves no charon that sends keys to a free port, and none without its address pools."""

from pathlib import Path

import pytest

from gossipsa.backends.strongswan.files.configuration_file import read_settings
from gossipsa.cli.commands import main

LINK = "charon {\n plugins {\n ha {\n local = 127.0.0.2\n remote = 127.0.0.1\n }\n }\n}\n"


@pytest.fixture
def ours(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (tmp_path / "strongswan.conf").write_text("include strongswan.d/*.conf\n")
    monkeypatch.setenv("STRONGSWAN_CONF", str(tmp_path / "strongswan.conf"))
    file = tmp_path / "strongswan.d/gossipsa.conf"
    file.parent.mkdir()
    file.write_text(LINK)
    return file


def test_link_is_disabled_and_restored(ours: Path) -> None:
    for _ in range(2):
        assert main(["ha-guard", "disable-charon"]) == 0
        assert read_settings() == {}
    for _ in range(2):
        assert main(["ha-guard", "restore-charon"]) == 0
        assert ours.read_text() == LINK


def test_restoring_keeps_a_newer_file(ours: Path) -> None:
    main(["ha-guard", "disable-charon"])
    ours.write_text("# newer\n")
    assert main(["ha-guard", "restore-charon"]) == 0
    assert ours.read_text() == "# newer\n"


@pytest.mark.parametrize(
    "text",
    [
        LINK,
        LINK.replace("charon", "charon-systemd"),
        LINK.replace("local = 127.0.0.2", "pools {\n vpn = 10.0.0.0/24\n }"),
    ],
)
def test_removal_is_refused_while_charon_depends_on_the_link(
    ours: Path, text: str, capsys: pytest.CaptureFixture[str]
) -> None:
    ours.with_name("other.conf").write_text(text)
    assert main(["ha-guard", "disable-charon"]) == 1
    assert "other.conf sets charon.plugins.ha." in capsys.readouterr().err
    assert ours.read_text() == LINK


def test_link_to_another_host_does_not_prevent_removal(ours: Path) -> None:
    ours.unlink()
    ours.with_name("cluster.conf").write_text(LINK.replace("127.0.0", "192.0.2"))
    assert main(["ha-guard", "disable-charon"]) == 0


@pytest.mark.parametrize(
    "text", [LINK, LINK.replace("charon", "charon-systemd"), 'charon{plugins{ha{remote="localhost"}}}\n']
)
def test_forced_removal_disables_every_link_and_is_reversible(ours: Path, text: str) -> None:
    files = {ours.with_name("first.conf"): LINK, ours: LINK, ours.with_name("last.conf"): text}
    for file, content in files.items():
        file.write_text(content)
        file.chmod(0o640)
    for _ in range(2):
        assert main(["ha-guard", "disable-charon", "--force"]) == 0
        assert [name for name in read_settings() if name.endswith(".remote")] == []
    assert main(["ha-guard", "restore-charon"]) == 0
    assert {file: file.read_text() for file in ours.parent.iterdir()} == files
    assert {file.stat().st_mode & 0o777 for file in files} == {0o640}


def test_forced_removal_names_the_pools_that_end(ours: Path, capsys: pytest.CaptureFixture[str]) -> None:
    ours.write_text(LINK.replace("local = 127.0.0.2", "pools {\n vpn = 10.0.0.0/24\n }"))
    assert main(["ha-guard", "disable-charon", "--force"]) == 0
    assert "pool vpn (10.0.0.0/24) stops working" in capsys.readouterr().err
