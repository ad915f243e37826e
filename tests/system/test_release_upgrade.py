"""A pair keeps gossipsa and its client through an upgrade from Debian 12 to 13."""

import json
import os
import re
import subprocess
from pathlib import Path

import pytest

from tests.lab import systems
from tests.lab.acceptance import release_upgrade
from tests.lab.acceptance.drill import FINDINGS_FILE
from tests.lab.acceptance.images import NEXT_RELEASE, UPGRADABLE, gateway_image
from tests.lab.acceptance.job import run_on_testbed

pytestmark = [
    pytest.mark.lab,
    pytest.mark.long,
    pytest.mark.skipif("debian12" not in systems.chosen(on_both=True), reason="starts from Debian 12"),
]

FULL_UPGRADE = f"""
mount -t tmpfs tmpfs "$1" && cd "$1" && mkdir upper work root
mount -t overlay overlay -o lowerdir="$2",upperdir=upper,workdir=work root
mount -t proc -o ro proc root/proc
cp "$3" root/gossipsa.deb
exec chroot root env -i PATH=/usr/sbin:/usr/bin DEBIAN_FRONTEND=noninteractive sh -ec '
    printf "#!/bin/sh\\nexit 101\\n" > /usr/sbin/policy-rc.d && chmod +x /usr/sbin/policy-rc.d
    dpkg -i gossipsa.deb
    echo "deb [trusted=yes] file:{NEXT_RELEASE} ./" > /etc/apt/sources.list
    apt-get -q update
    apt-get -qy full-upgrade
    apt-get -qy autoremove
    test -z "$(dpkg --audit)"
    grep ^13 /etc/debian_version
    gossipsa authority init --mesh example --no-passphrase
    apt-get -qy purge gossipsa
    test ! -e /usr/lib/gossipsa
'
"""


def test_a_full_upgrade_keeps_the_package(package_for, tmp_path):
    system = systems.system("debian12")
    image = gateway_image(system, UPGRADABLE)
    image.make()
    script = ["sh", "-ec", FULL_UPGRADE, "sh", tmp_path, image.path, package_for(system)]
    done = subprocess.run(
        ["unshare", "--mount", "--net", *script], capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout[-4000:] + done.stderr


@pytest.fixture(scope="module")
def found(package_for, tmp_path_factory):
    system = systems.system("debian12")
    kept = os.environ.get("GOSSIPSA_LAB_RESULTS")
    results = Path(kept).resolve() / "release-upgrade" if kept else tmp_path_factory.mktemp("release-upgrade")
    done = run_on_testbed(
        [release_upgrade.__name__],
        release_upgrade.UpgradablePair,
        system=system,
        package=package_for(system),
        results=results,
        show=lambda text: print(text, end="", flush=True),
        timeout_s=1800,
        memory="4096M",
    )
    assert done.exit_status == 0, f"logs are in {results}\n{done.console[-8000:]}"
    return json.loads((results / FINDINGS_FILE).read_text())


@pytest.mark.parametrize("name", ["alpha", "beta"])
def test_the_client_keeps_its_session(found, name):
    assert found[name]["was_owner"]
    assert found[name]["session"] == found["session"]
    assert found[name]["outage_s"] <= 2


@pytest.mark.parametrize("name", ["alpha", "beta"])
def test_both_daemons_run_on_the_new_release(found, name):
    assert found[name]["unconfigured"] == ""
    assert found[name]["python"] == "/usr/lib/gossipsa/python/bin/python3"
    assert "strongSwan 6." in found[name]["charon"]


def test_an_idle_pair_logs_only_its_drills(found):
    assert [line for line in found["idle"] if "event=drill-" not in line] == []


def test_the_journal_has_the_priorities(found):
    assert set(re.findall(r"(?m)^time=\S+ level=(\w+)", found["alpha"]["info"])) == {"info"}
    assert "level=warning" in found["alpha"]["warnings"]


def test_removal_keeps_the_port_only_if_it_has_no_guard(found):
    assert (found["held_with_guard"], found["held_without_guard"]) == (False, True)
