"""The Ansible role and the cloud-init example, from bare strongSwan hosts to a protected mesh."""

import dataclasses
import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from gossipsa import __version__
from tests.lab import kernel, systems
from tests.lab.acceptance.drill import FINDINGS_FILE
from tests.lab.acceptance.images import CHARON_SYSTEMD, gateway_image
from tests.lab.acceptance.job import HOSTS_MEMORY, build_package
from tests.lab.debian_root import DebianRoot
from tests.lab.scenario_job import REPOSITORY, compile_sources
from tests.system.conftest import LAB_ENVIRONMENT_NAME

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.xdist_group("fleet")]

GATEWAYS = ("alpha", "beta", "gamma")
NEXT_VERSION = f"{__version__}.1"
_ADMIN = "\nuseradd -m admin\necho 'admin ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/admin"


def fleet_image(system: systems.System) -> DebianRoot:
    """A strongSwan host as a provider ships it: with SSH, a user who may use sudo, and cloud-init."""
    bare = gateway_image(system, CHARON_SYSTEMD)
    return dataclasses.replace(
        bare,
        name=f"{system.name}-fleet",
        packages=(*bare.packages, "python3-apt", "cloud-init", "openssh-server", "sudo"),
        script=bare.script + _ADMIN,
    )


def with_next_version(package: Path) -> Path:
    """Repack the package under a higher version number."""
    tree, upgrade = package.with_name("next"), package.with_name("next.deb")
    subprocess.run(["dpkg-deb", "--raw-extract", package, tree], check=True)
    for file in (tree / "DEBIAN/control", *tree.glob("usr/lib/gossipsa/**/gossipsa/__init__.py")):
        file.write_text(
            re.sub(rf"(?i)(version.*){re.escape(__version__)}", rf"\g<1>{NEXT_VERSION}", file.read_text())
        )
    subprocess.run(["dpkg-deb", "-Zgzip", "-z1", "--build", tree, upgrade], check=True)
    return upgrade


@pytest.fixture(scope="module")
def found(tmp_path_factory):
    pytest.importorskip("ansible")
    if shutil.which("ssh") is None:
        pytest.skip("Ansible needs ssh: apt-get install openssh-client")
    system = systems.own()
    if (reason := kernel.why_unavailable(system)) and os.environ.get(LAB_ENVIRONMENT_NAME) != "required":
        pytest.skip(f"the lab cannot run on {system.name}: {reason}")
    kept = os.environ.get("GOSSIPSA_LAB_RESULTS")
    results = Path(kept).resolve() / "fleet" if kept else tmp_path_factory.mktemp("fleet")
    results.mkdir(parents=True, exist_ok=True)
    package = build_package(system, tmp_path_factory.mktemp("package"))
    image = fleet_image(system)
    image.make()
    compile_sources(system)
    paths = {
        "image": image.path,
        "package": package,
        "upgrade": with_next_version(package),
        "results": results,
    }
    done = kernel.run_job(
        [
            sys.executable,
            "-m",
            "tests.lab.fleet.rollout",
            *(f"--{key}={path}" for key, path in paths.items()),
        ],
        results=results,
        directory=REPOSITORY,
        timeout_s=2400,
        environment={kernel.MEMORY_VARIABLE: HOSTS_MEMORY},
        system=system,
        shared=[image.path, package.parent],
        needs_own_kernel=True,
        show=lambda text: print(text, end="", flush=True),
    )
    assert done.exit_status == 0, f"logs are in {results}\n{done.console[-8000:]}"
    return json.loads((results / FINDINGS_FILE).read_text())


def test_check_mode_reports_changes_and_makes_none(found):
    assert found["check_bare"]["changed"]["alpha"]
    assert found["check_upgrade"]["changed"]["alpha"]
    assert found["version_after_check"] == __version__


def test_one_command_builds_a_verified_mesh(found):
    assert all(found["build"]["changed"][name] for name in GATEWAYS)
    assert "6 of 6 drills passed" in found["build"]["output"]
    assert "Healthy: 3 of 3 gateways up" in found["build"]["output"]


def test_doctor_warns_only_of_the_lab(found):
    """The lab has no NTP, and its certificates are valid for a day."""
    expected = {"clock", "certificates"}
    if systems.own().name == "debian13":
        # Its strongSwan has a known crash.
        expected.add("charon")
    for report in (found["build"]["output"], found["upgrade"]["output"], found["doctor"]):
        assert set(re.findall(r"warning \[(\w+)\]", report)) == expected, report


def test_second_run_changes_nothing(found):
    assert found["repeat"]["changed"] == dict.fromkeys(GATEWAYS, 0)


def test_all_gateways_share_the_pool_of_swanctl_conf(found):
    for settings in found["ike_settings"]:
        assert settings["reserve_leases"]
        assert not settings.get("address_pools")
    at_alpha, at_delta = found["virtual_ips"]
    assert at_alpha != at_delta


def test_upgrade_reaches_every_gateway_and_loses_no_packet(found):
    assert found["versions"] == [NEXT_VERSION] * 3
    assert found["traffic"]["sent"] > 10
    assert found["traffic"]["lost"] == 0


def test_booted_image_joins_and_its_client_fails_over(found):
    assert "status: done" in found["cloud_init"]
    assert not found["key_file_remains"]
    assert "-A FORWARD -d 169.254.0.0/16 -j DROP" in found["rules"]
    assert "! --uid-owner 0" in found["rules"]
    assert found["members"] == dict.fromkeys(GATEWAYS, "alive")
    assert [line.split()[0] for line in found["enrolled"].splitlines()] == ["GATEWAY", "delta"]
    assert len(found["new_owners"]) == 1
