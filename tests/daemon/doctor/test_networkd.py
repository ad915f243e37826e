"""The warnings about systemd-networkd, beside what a real one deletes. Each case has its own namespaces."""

import json
import os
import re
import socket
import subprocess
import sys
import time
from pathlib import Path

import pytest

from gossipsa.daemon.config import load_configuration
from gossipsa.daemon.doctor.precautions import check_precautions

NETWORKD = Path("/lib/systemd/systemd-networkd")
pytestmark = pytest.mark.skipif(os.geteuid() != 0 or not NETWORKD.exists(), reason="needs root and networkd")

HOST = """set -e
mount -t tmpfs none /run; mount -t tmpfs none /etc/systemd; mount -t sysfs none /sys
install -d -o systemd-network -g systemd-network /run/systemd/netif
ip link set lo up; ip link add wan up type veth peer name other; ip link set other up
# networkd waits until udev's database has a link.
mkdir -p /run/udev/data
for link in wan other; do echo I:1 > /run/udev/data/n$(cat /sys/class/net/$link/ifindex); done
ip address add 192.0.2.10/24 dev wan; ip address add 2001:db8::10/64 dev wan nodad
exec "$@"
"""
FOREIGN = {
    "192.0.2.100": ("address", "192.0.2.100/32 dev wan"),
    "2001:db8::100": ("address", "2001:db8::100/128 dev wan nodad preferred_lft 0"),
    "routes": ("route", "blackhole 10.99.0.0/16 proto 77"),
    "rule": ("rule", "220 priority 220"),
}
NETWORK, CONF = "/run/systemd/network/10-netplan-wan.network", "/etc/systemd/networkd.conf"
DROP_IN = "systemd/network/10-netplan-wan.network.d/keep.conf"
WAN = "[Match]\nName=wan\n[Network]\nIPv6AcceptRA=no\nAddress=192.0.2.10/24\nAddress=2001:db8::10/64\n"
KEEP, ROUTES = "[Network]\nKeepConfiguration=", "[Network]\nManageForeignRoutes="
NO_RULES = "ManageForeignRoutingPolicyRules=no"
TOML = """[gateway]
listen = "192.0.2.10:7946"
[addresses]
own = ["192.0.2.100", "2001:db8::100"]
"""


@pytest.mark.parametrize(
    ("files", "lost"),
    [
        pytest.param({NETWORK: WAN}, set(FOREIGN), id="defaults"),
        pytest.param({}, set(), id="no link"),
        pytest.param({NETWORK: f"{WAN}[Link]\nUnmanaged=yes"}, set(), id="unmanaged"),
        pytest.param({NETWORK: "[Match]\nName=other"}, {"routes", "rule"}, id="another link"),
        pytest.param({NETWORK: f"{WAN}[DHCP]\nCriticalConnection=true"}, set(), id="critical"),
        pytest.param(
            {NETWORK: WAN, f"/run/{DROP_IN}": f"{KEEP}yes", f"/etc/{DROP_IN}": f"{KEEP}static"},
            {"2001:db8::100", "routes", "rule"},
            id="static",
        ),
        pytest.param(
            {
                NETWORK: f"{WAN}KeepConfiguration=dhcp",
                CONF: f"{ROUTES}yes\n#{NO_RULES}\n[DHCP]\n{NO_RULES}",
                f"{CONF}.d/10-a.conf": f"{ROUTES}yes",
                "/run/systemd/networkd.conf.d/20-b.conf": f"{ROUTES} \\\n Off\nManageForeignRoutes=never",
                f"{CONF}.d/30-c.conf.bak": f"{ROUTES}yes",
                "/run/systemd/networkd.conf.d/40-masked.conf": f"{ROUTES}yes",
                f"{CONF}.d/40-masked.conf": None,
            },
            {"192.0.2.100", "rule"},
            id="drop-ins",
        ),
    ],
)
def test_warnings_name_what_networkd_deletes_and_their_remedies_keep_it(tmp_path, files, lost):
    (tmp_path / "gossipsa.toml").write_text(TOML)
    inside = [sys.executable, "-m", __name__, tmp_path / "gossipsa.toml", json.dumps(files)]
    printed = subprocess.check_output(["unshare", "--mount", "--net", "sh", "-c", HOST, "sh", *inside])
    first, remedied, stopped, unreadable = json.loads(printed)
    assert (set(first["deleted"]), set(first["named"])) == (lost, lost)
    assert remedied == {"deleted": [], "named": []}
    assert stopped == []
    assert unreadable == (["NotChecked"] if lost else [])


def _write(file, text):
    file.parent.mkdir(parents=True, exist_ok=True)
    if text is None:
        file.symlink_to(os.devnull)
    else:
        file.write_text(f"{text}\n")


def _ip(words):
    return subprocess.run(["ip", *words.split()], capture_output=True, text=True, check=False).stdout


def _while_networkd_runs(look):
    for name, (kind, words) in FOREIGN.items():
        _ip(f"{kind} add {'table ' * (name == 'rule')}{words}")
    states = Path("/run/systemd/netif/links")
    for each in states.glob("*"):
        each.unlink()

    def is_handled(link):
        file = states / str(socket.if_nametoindex(link))
        return file.exists() and re.search("ADMIN_STATE=(configur|unmanaged)", file.read_text())

    with subprocess.Popen([NETWORKD]) as networkd:
        try:
            deadline_s = time.monotonic() + 20
            while not all(map(is_handled, ("wan", "other"))):
                assert time.monotonic() < deadline_s, "networkd does not configure the links"
                time.sleep(0.02)
            return look()
        finally:
            networkd.terminate()


def _main(configuration, files):
    outcomes = []

    def check():
        outcomes[:] = check_precautions(configuration, {}, ())
        return [type(each).__name__ for each in outcomes]

    def compare():
        check()
        causes = " ".join(each.cause for each in outcomes)
        deleted = [name for name, (kind, words) in FOREIGN.items() if words.split()[0] not in _ip(kind)]
        return {"deleted": deleted, "named": [name for name in FOREIGN if name in causes]}

    def without_file():
        Path(NETWORK).unlink()
        return check()

    for name, text in files.items():
        _write(Path(name), text)
    first = _while_networkd_runs(compare)
    remedies = [each.remedy for each in outcomes]
    stopped = check()
    for remedy in remedies:
        lines, _, file = remedy.partition(", and run")[0].rpartition(" to ")
        _write(Path(file), "\n".join(re.findall("`(.*?)`", lines)))
    remedied = _while_networkd_runs(compare)
    return first, remedied, stopped, _while_networkd_runs(without_file) if remedies else []


if __name__ == "__main__":
    print(json.dumps(_main(load_configuration(Path(sys.argv[1])), json.loads(sys.argv[2]))))
