"""`gossipsa check`."""

from pathlib import Path

import pytest

from gossipsa.backends.kernel.xfrm.codec import offload_modules
from gossipsa.cli.commands import EXIT_CONFIGURATION, main
from gossipsa.cli.demo.mesh_files import LoopbackAddresses, write_new_mesh
from tests.cli.small_gateway import authority_files, enrol


def test_check_says_what_is_right_and_what_is_wrong(config: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["check", "--config", str(config)]) == EXIT_CONFIGURATION
    assert "a.key: cannot be read" in capsys.readouterr().err

    enrol(config)
    capsys.readouterr()
    assert main(["check", "--config", str(config)]) == 0
    said = capsys.readouterr()
    assert "Gateway:           a, in mesh m\n" in said.out
    assert "Seeds:             127.0.0.1:17946\n" in said.out
    assert "IKE addresses:     127.0.0.1\n" in said.out
    assert "in 364 days" in said.out or "in 365 days" in said.out
    assert "Trust list:        version 1" in said.out
    assert said.err == ""


def test_check_warns_of_an_identity_that_ends_soon(config: Path, capsys: pytest.CaptureFixture[str]) -> None:
    enrol(config, days="20")
    assert main(["check", "--config", str(config)]) == 0
    assert "the mesh identity expires within" in capsys.readouterr().err


def test_check_warns_of_kernel_modules_that_use_numbers_twice(
    config: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    enrol(config)
    modules = config.parent / "modules"
    (modules / "esp4_offload").mkdir(parents=True)
    monkeypatch.setattr(offload_modules, "_MODULES", modules)
    monkeypatch.setattr(offload_modules, "built_in_modules", frozenset)
    capsys.readouterr()
    assert main(["check", "--config", str(config)]) == 0
    assert capsys.readouterr().err == "", "the in-memory kernel has none"
    text = config.read_text()
    config.write_text(text.replace('kernel = "memory"', "").replace('ike = "none"', ""))
    assert main(["check", "--config", str(config)]) == 0
    said = capsys.readouterr().err
    assert "modprobe -r esp4_offload" in said
    assert "esp6_offload" not in said


def test_check_refuses_a_revoked_identity(config: Path, capsys: pytest.CaptureFixture[str]) -> None:
    enrol(config)
    assert main(["authority", "revoke", *authority_files(config.parent), "--name", "a"]) == 0
    assert main(["check", "--config", str(config)]) == EXIT_CONFIGURATION
    assert "is not valid (revoked)" in capsys.readouterr().err


def test_check_warns_of_what_the_host_lacks(tmp_path, capsys):
    (gateway,) = write_new_mesh(tmp_path, count=1, addresses=LoopbackAddresses(bytes))
    with gateway.configuration.open("a") as opened:
        opened.write('[track]\ninterfaces = ["lo", "absent0"]\ncommand = ["/absent"]\n')
    assert main(["check", "--config", str(gateway.configuration)]) == 0
    interface, command = capsys.readouterr().err.splitlines()
    assert 'track.interfaces: this host has no interface "absent0"' in interface
    assert 'track.command: "/absent" is missing' in command
