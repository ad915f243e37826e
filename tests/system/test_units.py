"""The units of examples/ under a real systemd: what operators and accidents do to them."""

import os
from pathlib import Path

import pytest

from gossipsa.cli.demo.mesh_authority import MeshAuthority
from tests.lab import kernel, systems
from tests.lab.scenario_job import REPOSITORY, compile_sources

# Without an IKE daemon it starts sooner; systemd hands over the HA socket all the same.
CONFIGURATION = """
kernel = "memory"
ike = "none"

[gateway]
listen = "192.0.2.1:7946"
advertise = "127.0.0.1:7946"
private_key_file = "gateway.key"
identity_file = "gateway.identity"

[mesh]
trust_file = "trust"
"""


def under_systemd(check: str, configuration: str, name: str, tmp_path: Path) -> dict[str, str]:
    """Run a check of the directory `systemd` as a service on a system, and return its findings."""
    system = systems.system(name)
    kernel.prepare(system)
    compile_sources(system)
    authority = MeshAuthority("lab", os.urandom)
    authority.write_trust(tmp_path / "trust")
    key, identity = tmp_path / "gateway.key", tmp_path / "gateway.identity"
    authority.enrol("gateway", site="", zone="", key_file=key, identity_file=identity)
    (tmp_path / "gossipsa.toml").write_text(configuration)

    done = kernel.run_job(
        ["sh", str(REPOSITORY / "tests/lab/systemd/boot.sh"), str(REPOSITORY), str(tmp_path), check],
        results=tmp_path,
        directory=REPOSITORY,
        environment={"PYTHON": system.python},
        timeout_s=300,
        system=system,
    )
    log = tmp_path / "check.log"
    print(done.console, log.read_text() if log.exists() else "no check was made", sep="\n")
    assert "kernel warning:" not in done.console
    return dict(line.split(" ", 1) for line in (tmp_path / "findings").read_text().splitlines())


@pytest.mark.lab
@pytest.mark.long
@pytest.mark.parametrize("name", systems.chosen(on_both=True))
def test_units_do_what_operators_expect(name: str, tmp_path: Path) -> None:
    findings = under_systemd("check.sh", CONFIGURATION, name, tmp_path)

    assert findings == {
        "started-by-message": "inactive",
        "late-address": "active",
        "sockets": "LISTEN_FDNAMES=ha",
        "reload": "ok",
        "bad-reload": "refused",
        "after-bad-reload": "active",
        "bad-restart": "active",
        "restart": "active",
        "socket-after-restart": "socket",
        "after-watchdog": "active",
        "after-leave": "inactive",
        "bad-configuration": "78 failed",
        "port-after-bad-configuration": "yes",
        "six-failures": "tried again",
        "port-after-six-failures": "yes",
        "after-stop": "inactive",
        "port-after-stop": "yes",
        "client": "active",
        # CAP_NET_ADMIN is 12.
        "client-rights": "0000000000000000 0000000000001000",
        "client-after-stop": "inactive success",
    }
