"""From a bare host to a member of a mesh: `init`, `authority admit` and `join`, as an operator types them."""

import os
import stat
from collections.abc import Callable
from pathlib import Path

import pytest

from gossipsa.backends import services
from gossipsa.cli.commands import EXIT_CONFIGURATION
from gossipsa.cli.enrolment import join
from gossipsa.config_files.seeds import SeedName
from gossipsa.daemon.config import load_configuration
from gossipsa.key_files import read_identity
from tests.cli.operators import Operator


def test_two_texts_make_a_member(operator: Operator) -> None:
    token = operator.admit(operator.init("a", "--listen", "192.0.2.1", "--site", "ams1"))
    assert operator.join("a", token) == 0
    assert operator.printed.startswith("Installed the identity of a in mesh m. It expires on ")
    token = operator.admit(operator.init("b", "--listen", "[2001:db8::2]:7000"), "--zone", "z")
    assert operator.join("b", token) == 0

    first, second = (load_configuration(operator.config(name)) for name in "ab")
    assert str(second.gateway.mesh_endpoint) == "[2001:db8::2]:7000"
    assert [str(seed) for seed in second.gateway.seeds] == ["192.0.2.1:7946"]
    assert first.gateway.seeds == ()
    for configuration, name, place in ((first, "a", ("ams1", "")), (second, "b", ("", "z"))):
        own = configuration.keyring(unix_s=read_identity(configuration.identity_file).not_before_s).own
        assert (own.name, own.site, own.zone) == (name, *place)
        assert stat.S_IMODE(configuration.private_key_file.stat().st_mode) == 0o600


def test_seed_may_be_a_dns_name(operator: Operator) -> None:
    token = operator.admit(operator.init("a", "--listen", "192.0.2.1"), "--seed", "vpn1.example.net")
    assert operator.join("a", token) == 0
    assert load_configuration(operator.config("a")).seed_names == (SeedName("vpn1.example.net", 7946),)
    assert operator.type("check", "--config", operator.config("a")) == 0
    assert "vpn1.example.net:7946" in operator.printed


def test_wrong_kind_of_file_is_named_by_every_command_that_takes_a_file(operator: Operator) -> None:
    request = operator.init("a", "--listen", "192.0.2.1")
    token = operator.admit(request)
    assert operator.join("a", token) == 0
    config, directory = operator.config("a"), operator.directory
    (directory / "request").write_text(request)
    (directory / "token").write_text(token)
    files = {
        "an enrolment request": directory / "request",
        "a join token": directory / "token",
        "a trust list": directory / "trust",
        "a mesh identity": config.with_name("identity"),
        "a gateway's private key": config.with_name("private.key"),
        "an authority's private key": directory / "authority.key",
        "a gossipsa configuration file": config,
    }
    commands = {
        "an enrolment request": ("authority", "admit", *operator.authority),
        "a join token": ("join", "--no-start", "--config", config),
        "a trust list": ("trust", "--config", config),
        "a mesh identity": ("renew", "--config", config),
    }
    for wanted, command in commands.items():
        for kind, file in files.items():
            if kind != wanted:
                assert operator.type(*command, file) == EXIT_CONFIGURATION
                assert f"{file}: is {kind}" in operator.said
                assert f", not {wanted}. " in operator.said
                assert file.read_text()[-30:].strip() not in operator.said
    assert "the complete file that `gossipsa authority renew` wrote" in operator.said


def test_repeated_run_changes_nothing(operator: Operator) -> None:
    request = operator.init("a", "--listen", "192.0.2.1")
    config = operator.config("a")
    config.write_text(config.read_text() + "# mine\n")
    before = config.read_bytes(), config.with_name("private.key").read_bytes()
    assert operator.init("a", "--listen", "192.0.2.1") == request
    assert "no change needed" in operator.said
    assert (config.read_bytes(), config.with_name("private.key").read_bytes()) == before


def test_stolen_token_is_of_no_use_elsewhere(operator: Operator) -> None:
    token = operator.admit(operator.init("a", "--listen", "192.0.2.1"))
    operator.init("thief", "--listen", "192.0.2.3")
    assert operator.join("thief", token) == EXIT_CONFIGURATION
    assert "was issued for another private key" in operator.said
    assert not load_configuration(operator.config("thief")).identity_file.exists()


def test_gateway_is_not_taken_from_its_mesh_by_another_token(operator: Operator, tmp_path: Path) -> None:
    request = operator.init("a", "--listen", "192.0.2.1")
    assert operator.join("a", operator.admit(request)) == 0
    elsewhere = Operator(tmp_path / "elsewhere", operator._capsys)
    elsewhere.directory.mkdir()
    assert elsewhere.type("authority", "init", *elsewhere.authority, "--mesh", "m", "--no-passphrase") == 0
    assert operator.join("a", elsewhere.admit(request)) == EXIT_CONFIGURATION
    assert "of another authority" in operator.said


@pytest.mark.parametrize(
    "mangle",
    [
        lambda text: "\ufeff" + text + "\r\n",
        lambda text: "  " + "\r\n".join(text[start : start + 60] for start in range(0, len(text), 60)),
        lambda text: text.replace("gossipsa-", "Gossipsa-", 1),
        lambda text: text.replace("gossipsa-", "gossipsa-\n", 1),
    ],
    ids=["byte-order mark", "wrapped", "letter case", "broken at the hyphen"],
)
def test_texts_may_be_passed_on_by_mail(operator: Operator, mangle: Callable[[str], str]) -> None:
    token = operator.admit(mangle(operator.init("a", "--listen", "192.0.2.1")))
    assert operator.join("a", mangle(token)) == 0, operator.said
    file = operator.directory / "token.txt"
    file.write_text(mangle(token), encoding="utf-16")
    assert operator.join("a", str(file)) == 0, operator.said


def test_half_written_files_are_replaced(operator: Operator) -> None:
    token = operator.admit(operator.init("a", "--listen", "192.0.2.1"))
    configuration = load_configuration(operator.config("a"))
    for file in (configuration.identity_file, configuration.trust_file):
        file.write_text("")
    assert operator.join("a", token) == 0, operator.said
    assert read_identity(configuration.identity_file).name == "a"


def test_half_a_token_is_refused_with_the_remedy(operator: Operator) -> None:
    token = operator.admit(operator.init("a", "--listen", "192.0.2.1"))
    assert operator.join("a", token[:300]) == EXIT_CONFIGURATION
    assert "Use the complete token that `gossipsa authority admit` printed" in operator.said


def test_join_starts_the_services(
    operator: Operator, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """By what stands in for systemd here."""
    token = operator.admit(operator.init("a", "--listen", "192.0.2.1"))
    called = tmp_path / "called"
    stand_in = tmp_path / "systemctl"
    stand_in.write_text(f'#!/bin/sh\necho "$*" >> {called}\n')
    stand_in.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setattr(services, "_RUNNING", tmp_path)
    monkeypatch.setattr(join, "ask_summary", lambda config: {"members": []})
    assert operator.type("join", "--config", operator.config("a"), token) == 0
    assert operator.printed.endswith("This is the first gateway of the mesh.")
    assert called.read_text().splitlines()[1:4] == [
        "enable gossipsa.socket gossipsa.service",
        "start gossipsa.socket",
        "restart gossipsa.service",
    ]
