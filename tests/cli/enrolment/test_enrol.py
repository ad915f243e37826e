"""Unattended enrolment, as a script types it: enrolment keys, standard input, and repeated commands."""

import io
import json
import time

import pytest

from gossipsa.cli.commands import EXIT_CONFIGURATION
from gossipsa.daemon.config import load_configuration
from gossipsa.key_files import read_identities, read_identity
from gossipsa.wire.identity import EnrolledIdentity


def create_key(operator, file="key", *limits):
    file = operator.directory / file
    given = (*operator.authority, "--name", "vpn-*", "--max-gateways", "2", "--seed", "192.0.2.9", *limits)
    assert operator.type("authority", "enrolment-key", *given, "--out", file) == 0, operator.said
    return file


def enrol(operator, key, name="vpn-1"):
    host = ("--config", operator.config(name), "--listen", "192.0.2.1", "--vici", operator.directory / "none")
    return operator.type("enrol", key, *host, "--name", name, "--no-start")


def files(operator, name="vpn-1"):
    return {
        each: (each.read_bytes(), each.stat().st_mtime_ns) for each in operator.config(name).parent.iterdir()
    }


@pytest.fixture
def pipe(monkeypatch):
    return lambda text: monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(text.encode())))


@pytest.fixture
def wait_days(monkeypatch):
    now = time.time
    return lambda days: monkeypatch.setattr(time, "time", lambda: now() + days * 86_400)


def test_one_secret_makes_a_member_and_a_repeat_changes_nothing(operator, pipe, wait_days):
    key = create_key(operator)
    assert key.stat().st_mode & 0o777 == 0o600
    pipe(key.read_text())
    assert enrol(operator, "-") == 0, operator.said
    configuration = load_configuration(operator.config("vpn-1"))
    assert configuration.keyring(unix_s=int(time.time())).name == "vpn-1"
    assert [str(seed) for seed in configuration.gateway.seeds] == ["192.0.2.9:7946"]
    before = files(operator)
    wait_days(2)
    assert enrol(operator, key) == 0
    assert operator.printed.startswith("Kept the identity of vpn-1")
    assert files(operator) == before


def test_unusable_key_is_refused_before_anything_is_written(operator, wait_days):
    key = create_key(operator)
    assert enrol(operator, key, "mail") == EXIT_CONFIGURATION
    assert "is for gateways named vpn-*, not mail" in operator.said
    assert enrol(operator, key.read_text().strip()) == EXIT_CONFIGURATION
    assert "command line" in operator.said
    assert key.read_text()[30:60] not in operator.said
    wait_days(2)
    assert enrol(operator, key) == EXIT_CONFIGURATION
    assert "expired at" in operator.said
    assert not any(operator.config(name).parent.exists() for name in ("mail", "vpn-1"))


@pytest.mark.parametrize(
    ("options", "error"),
    [
        (["--name", ""], "'' is not a valid name"),
        ([f"--name={number}" for number in range(17)], "there are 17 names"),
        (["--name", "a", "--if-missing"], "--if-missing needs --out"),
    ],
)
def test_invalid_options_for_a_key_are_explained(operator, options, error):
    assert operator.type("authority", "enrolment-key", *operator.authority, *options) != 0
    assert error in operator.said


def test_newer_key_renews_and_older_key_does_not(operator, wait_days):
    first = create_key(operator, "first", "--hours", "100")
    assert enrol(operator, first) == 0
    file = operator.config("vpn-1").with_name("identity")
    former = read_identity(file)
    wait_days(1)
    assert enrol(operator, create_key(operator, "second")) == 0
    renewed = read_identity(file)
    assert renewed.renews(former)
    assert enrol(operator, first) == 0
    assert read_identity(file) == renewed


def test_revoked_gateway_enrols_again_only_with_a_new_private_key(operator, wait_days):
    assert enrol(operator, create_key(operator, "first")) == 0
    file = operator.config("vpn-1").with_name("identity")
    former = read_identity(file)
    assert operator.type("authority", "revoke", *operator.authority, "--name", "vpn-1") == 0, operator.said
    wait_days(1)
    assert enrol(operator, create_key(operator, "second")) == 0, operator.said
    assert not read_identity(file).has_keys_of(former)
    assert load_configuration(operator.config("vpn-1")).keyring(unix_s=int(time.time())).name == "vpn-1"


def test_renewal_by_the_authority_outlives_the_key(operator, pipe):
    assert enrol(operator, create_key(operator)) == 0
    assert operator.type("enrolled", "--export", "--config", operator.config("vpn-1")) == 0
    pipe(operator.printed)
    assert operator.type("authority", "renew", *operator.authority, "--identity", "-") == 0, operator.said
    (renewed,) = read_identities(operator.directory / "trust.renewed")
    former = read_identity(operator.config("vpn-1").with_name("identity"))
    assert renewed.renews(former)
    assert not isinstance(renewed, EnrolledIdentity)
    assert operator.type("authority", "revoke", *operator.authority, "--serial", former.serial.hex()) == 0
    assert operator.type("authority", "show", "--json", *operator.authority[2:]) == 0
    shown = json.loads(operator.printed)
    assert [each["state"] for each in shown["enrolment_keys"]] == ["revoked"]
    assert [each["refusal"] for each in shown["issued"]] == [""]


def test_manual_enrolment_works_through_pipes_and_twice(operator, pipe):
    keys = set()
    for _ in range(2):
        assert operator.type("authority", "init", *operator.authority, "--mesh", "m", "--if-missing") == 0
        pipe(operator.init("a", "--listen", "192.0.2.1"))
        pipe(operator.admit("-"))
        assert operator.join("a", "-") == 0
        assert operator.type("genkey", "--config", operator.config("a"), "--if-missing") == 0
        keys.add(operator.printed)
    assert len(keys) == 1


def test_set_writes_any_setting_and_refuses_an_unknown_one(operator):
    options = ("--listen", "192.0.2.1", "--set", 'mesh.seeds=["192.0.2.2"]', "--set", "log.level=debug")
    operator.init("a", *options)
    before = files(operator, "a")
    assert [str(seed) for seed in load_configuration(operator.config("a")).gateway.seeds] == [
        "192.0.2.2:7946"
    ]
    assert (
        operator.type("init", "--config", operator.config("a"), "--set", "log.levle=1") == EXIT_CONFIGURATION
    )
    assert "levle" in operator.said
    operator.init("a", *options)
    assert files(operator, "a") == before
