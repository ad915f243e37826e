"""Installing the package leaves a gateway's IKE daemon as it is, according to apt's simulation."""

import subprocess
from pathlib import Path

import pytest

from tests.lab import kernel, systems
from tests.lab.scenario_job import REPOSITORY

DAEMONS = {"charon-systemd", "strongswan-charon", "strongswan-starter"}
# apt gets a status file of its own, in which only the daemon and its dependencies are installed.
# strongSwan is one update behind, so any new plugin would upgrade charon, and restart it.
SCRIPT = """
set -e
cd "$1" && : > status
dpkg-deb --build package gossipsa.deb > /dev/null
options="-o Dir::State::status=$1/status"
options="$options -o Dir::Cache::pkgcache=$1/cache -o Dir::Cache::srcpkgcache=$1/sources"
apt-get $options --simulate --no-install-recommends install python3 libsqlite3-0 nftables $2 > plan
packages=$(sed -n 's/^Inst \\(\\S*\\).*/\\1/p' plan)
apt-cache $options show --no-all-versions $packages > shown
version=$(apt-cache $options show --no-all-versions libstrongswan | sed -n 's/^Version: //p')
sed -e "s/$version/&~older/g" -e 's/^Package: .*/&\\nStatus: install ok installed/' shown > status
apt-get $options --simulate --install-recommends install ./gossipsa.deb
"""


@pytest.mark.lab
@pytest.mark.long
@pytest.mark.parametrize("daemon", ["charon-systemd", "strongswan-charon", ""])
@pytest.mark.parametrize("name", systems.chosen(on_both=True))
def test_installation_adds_strongswan_only_where_it_is_missing(
    name: str, daemon: str, tmp_path: Path
) -> None:
    system = systems.system(name)
    kernel.prepare(system)
    control = tmp_path / "package/DEBIAN/control"
    control.parent.mkdir(mode=0o755, parents=True)
    fields = {"version": "1", "architecture": "all", "installed_kib": 1}
    control.write_text((REPOSITORY / "packaging/debian/control/control").read_text().format(**fields))

    command = system.command(["sh", "-c", SCRIPT, "sh", str(tmp_path), daemon], shared=[tmp_path])
    done = subprocess.run(command, capture_output=True, text=True, check=False)

    assert done.returncode == 0, done.stdout + done.stderr
    steps = [line.split()[:2] for line in done.stdout.splitlines() if line.startswith(("Inst ", "Remv "))]
    installed = {package for step, package in steps if step == "Inst"}
    assert [package for step, package in steps if step == "Remv"] == []
    if daemon:
        assert installed == {"gossipsa"}
    else:
        assert installed & DAEMONS == {"charon-systemd"}
        assert {"gossipsa", "libcharon-extra-plugins", "strongswan-swanctl"} <= installed
