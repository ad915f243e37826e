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

from gossipsa.backends import services
from gossipsa.cli.setup.backup import Backup
from gossipsa.cli.setup.plan.plan import Plan
from gossipsa.cli.setup.plan.survey import survey_host
from gossipsa.cli.setup.precautions import plan_drop_ins, write_precautions
from gossipsa.cli.setup.undo_files import UndoFiles
from gossipsa.daemon.config import load_configuration
from gossipsa.daemon.doctor import networkd as reader
from gossipsa.daemon.doctor.precautions import check_precautions

NETWORKD = Path("/lib/systemd/systemd-networkd")
pytestmark = pytest.mark.skipif(os.geteuid() != 0 or not NETWORKD.exists(), reason="needs root and networkd")

HOST = """set -e
export STRONGSWAN_CONF=/run/strongswan.conf SWANCTL_DIR=/run/swanctl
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
            {NETWORK: WAN, f"{CONF}.d/zz-gossipsa.conf": f"{ROUTES}no"},
            set(FOREIGN) - {"routes"},
            id="own file",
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
    first, left_by_setup, remedied, stopped, unreadable = json.loads(printed.splitlines()[-1])
    assert (set(first["deleted"]), set(first["named"])) == (lost, lost)
    # The remedy for an IPv6 address also affects DHCP, unless the link keeps its leases already.
    left = sorted(lost & {"2001:db8::100"})
    assert left_by_setup == {"deleted": left, "named": left}
    assert remedied == {"deleted": [], "named": []}
    assert stopped == []
    assert unreadable == (["NotChecked"] if lost else [])


@pytest.mark.parametrize(
    ("version", "deletes"),
    [
        ("256 (256.7-1)", False),
        ("257 (257-9.el10)", True),
        ("257 (257.3-1)", True),
        ("257 (257.13-1~deb13u1)", False),
    ],
)
def test_early_releases_of_257_delete_routes_despite_keep_configuration(
    tmp_path, monkeypatch, version, deletes
):
    printed = subprocess.CompletedProcess((), 0, f"systemd {version}\n+PAM +AUDIT\n")
    monkeypatch.setattr(services, "_systemctl", lambda _: printed)
    monkeypatch.setattr(reader, "is_running", lambda _: True)
    monkeypatch.setattr(reader, "_DIRECTORIES", ())
    monkeypatch.setattr(reader, "_managed_links", lambda: [("wan", reader.Link(tmp_path, "yes"))])
    found = reader.read_networkd()
    assert (found.deletes_routes, found.deletes_rules) == (deletes, False)


def _write(file, text):
    file.parent.mkdir(parents=True, exist_ok=True)
    if text is None:
        file.symlink_to(os.devnull)
    else:
        file.write_text(f"{text}\n")


def _settings():
    return {each: each.read_text() for each in Path("/etc/systemd").rglob("*") if each.is_file()}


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

    def set_up():
        plan = Plan()
        plan_drop_ins(plan, {}, configuration)
        backup = Backup(configuration.file)
        assert not write_precautions(plan.precautions, lambda each: backup.write([each]))

    def without_file():
        Path(NETWORK).unlink()
        return check()

    for name, text in files.items():
        _write(Path(name), text)
    first = _while_networkd_runs(compare)
    remedies = [each.remedy for each in outcomes]
    stopped = check()
    before = _settings()
    _while_networkd_runs(set_up)
    left_by_setup = _while_networkd_runs(compare)
    undo = UndoFiles(
        survey_host(), configuration.file, configuration, Backup(configuration.file, is_undo=True)
    )
    undo.apply()
    assert _settings() == before
    for remedy in remedies:
        lines, _, file = remedy.partition("write the lines")[2].rpartition(" to ")
        _write(Path(file), "\n".join(re.findall("`(.*?)`", lines)))
    remedied = _while_networkd_runs(compare)
    return first, left_by_setup, remedied, stopped, _while_networkd_runs(without_file) if remedies else []


if __name__ == "__main__":
    print(json.dumps(_main(load_configuration(Path(sys.argv[1])), json.loads(sys.argv[2]))))
