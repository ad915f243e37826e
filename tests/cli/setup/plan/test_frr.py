"""`init` and `doctor` say that FRR 10 cannot announce service addresses."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from gossipsa.daemon.doctor import frr
from gossipsa.daemon.doctor.examine import examine
from gossipsa.findings import Finding, NotChecked
from tests.cli.gateway_host import Gateway

BY_ROUTE = "--service-address 198.51.100.1 --address-method route"


@pytest.fixture(autouse=True)
def _own_frr(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(frr, "ZEBRA_PATHS", (tmp_path / "absent", tmp_path / "zebra"))
    monkeypatch.setattr(frr, "UNIT_LINK", tmp_path / "frr.service")


def install(gateway: Gateway, name: str, version: str) -> Path:
    """A program that prints its version as FRR's daemons do, and otherwise runs until its input ends."""
    gateway.write(name, f'#!/bin/sh\necho "{name} version {version}"\n[ "$1" = --version ] || read line\n')
    (gateway.directory / name).chmod(0o755)
    return gateway.directory / name


@contextmanager
def running(gateway: Gateway, name: str, version: str) -> Iterator[None]:
    program = install(gateway, name, version)
    with subprocess.Popen([program], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        process.stdout.readline()
        yield


def init(gateway: Gateway, arguments: str = BY_ROUTE) -> str:
    return " ".join(gateway.init(arguments).split())


def severities(gateway: Gateway) -> list[str]:
    return [each.severity for each in frr.check_frr(gateway.configuration) if isinstance(each, Finding)]


def test_init_gives_the_reason_and_the_alternative(gateway: Gateway) -> None:
    with running(gateway, "zebra", "10.3"):
        said = init(gateway)
        assert severities(gateway) == ["problem"]
        with running(gateway, "bird", "2.17"):
            assert severities(gateway) == ["warning"]
    assert 'FRR 10.3, and service addresses with `by = "route"` do not work' in said
    assert "loses the metric" in said
    assert "with BIRD or FRR 8" in said


def test_doctor_reports_it_too(gateway: Gateway) -> None:
    with running(gateway, "zebra", "10.3"):
        init(gateway)
        findings = examine(gateway.configuration, is_running=True).findings
    assert [(each.check, each.severity) for each in findings if "FRR 10.3" in each.cause] == [
        ("addresses", "problem")
    ]


def test_frr_counts_once_it_is_enabled(gateway: Gateway) -> None:
    install(gateway, "zebra", "10.0.1")
    assert "FRR" not in init(gateway)
    frr.UNIT_LINK.symlink_to("/lib/systemd/system/frr.service")
    assert "FRR 10.0.1" in init(gateway)


@pytest.mark.parametrize(
    ("version", "arguments"), [("8.4.4", BY_ROUTE), ("10.3", "--service-address 192.0.2.100"), ("10.3", "")]
)
def test_other_combinations_are_fine(gateway: Gateway, version: str, arguments: str) -> None:
    with running(gateway, "zebra", version):
        assert "FRR" not in init(gateway, arguments)


def test_unknown_version_is_not_reported_as_fine(gateway: Gateway) -> None:
    with running(gateway, "zebra", "unknown"):
        assert "cannot determine the version of FRR" in init(gateway)
        assert [type(each) for each in frr.check_frr(gateway.configuration)] == [NotChecked]
