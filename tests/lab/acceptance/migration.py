"""From keepalived to gossipsa and back, judged by clients. Runs inside the lab's kernel, like `drill`.

Each check has a name, and `tests/system/test_migration.py` requires all to pass.
"""

import argparse
import json
import time
from collections.abc import Callable
from ipaddress import ip_interface
from pathlib import Path

from tests.lab.acceptance.clients import User
from tests.lab.acceptance.console import say
from tests.lab.acceptance.drill import FINDINGS_FILE
from tests.lab.acceptance.manual import read_page
from tests.lab.acceptance.network import ip, shell
from tests.lab.acceptance.one_lan import OneLan
from tests.lab.acceptance.testbed import Testbed
from tests.lab.acceptance.traffic import Traffic

CASES = ("one_group", "two_groups", "failed_steps", "stale_route")
_SWANCTL = "/etc/swanctl/swanctl.conf"
_JOIN = "echo 'gossipsa-setup:...' | gossipsa setup --join"
_VLAN = "link add link eth1 name eth1.7 up type vlan id 7"
_FILES = "find /etc/swanctl /etc/strongswan.* /etc/keepalived -type f | sort | xargs sha256sum"
_KERNEL = "ip rule; ip -4 route show table all proto 118; ip xfrm policy list action block"


def _instance(number: int, device: str, addresses: str, more: str = "", master: str = "alpha") -> str:
    return (
        f"vrrp_instance i{number} {{; interface {device}; virtual_router_id {number}; @{master} priority 150;"
        f"virtual_ipaddress {{; {addresses}; }}; {more}; }};"
    )


class Migration(Testbed):
    def prepare(self, checks: dict[str, bool]) -> None:
        self._checks = checks
        self._alpha, self._beta = self._gateways
        self._build_network()
        self._start_without_gossipsa()
        for each in self._gateways:
            ip(each.name, _VLAN)
        self._operator.follow(self._page["Install gossipsa"])

    def one_group(self) -> None:
        """An address outside the subnet, a virtual MAC, IPv6, a bare VLAN, a needed route, and scripts."""
        ip("internet", "address add 203.0.113.1/29 dev outer")
        for each in self._gateways:
            ip(each.name, "route delete 10.0.0.0/16")
            each.write(_SWANCTL, each.path(_SWANCTL).read_text().replace("192.0.2.100", "203.0.113.2"))
            each.write("/etc/keepalived/log", '#!/bin/sh\necho "$@" > /root/state\n')
            each.path("/etc/keepalived/log").chmod(0o755)
        charon = (
            'notify_master "/bin/systemctl start strongswan"; notify_backup "/bin/systemctl stop strongswan"'
        )
        self._begin(
            f"vrrp_sync_group all {{; group {{; i1; i2; i3; }}; notify /etc/keepalived/log; {charon}; }};"
            + _instance(1, "eth0", "203.0.113.2/29", "use_vmac")
            + _instance(2, "eth0", "fe80::100/64; 2001:db8::100/64")
            + _instance(
                3,
                "eth1",
                "10.0.0.100/24; 10.0.7.1/24 dev eth1.7",
                "virtual_routes {; 10.0.8.0/24 via 10.0.0.1; }",
            ),
            "203.0.113.2",
        )
        group = ("203.0.113.2", "fe80::100", "2001:db8::100", "10.0.0.100", "10.0.7.1")
        self._type("beta", "gossipsa setup")
        self._check("the BACKUP's setup keeps sessions", self._has_traffic)
        self._type("alpha", _JOIN, says="Moved 203.0.113.2 to alpha")
        self._check("clients learn of the restart", lambda: not any(each.session() for each in self._clients))
        self._serves("after setup", "alpha", *group)
        self._type("beta", "gossipsa setup --move-addresses", says="Moved 203.0.113.2 to alpha")
        self._check("the test move keeps sessions", self._has_traffic)
        self._beta.path("/root/state").unlink()
        first, *others = read_page("installation", ["alpha", "beta"])["Undo setup"]
        self._type(first.host, first.text, says="The undo is not finished, so keep the package")
        self._check("the first undo keeps sessions", self._has_traffic)
        self._check("the group has moved", lambda: self._is_only_on("beta", *group))
        self._check("notify has run", lambda: "GROUP all MASTER" in self._beta.run("cat state").stdout)
        self._check("keepalived waits", lambda: not self._with_keepalived())
        self._type(others[0].host, others[0].text, says="Run this command again on each gateway")
        self._serves("after the last undo", "beta", *group)
        self._operator.follow(others[1:2])
        # keepalived now stops beta's strongSwan, whose unit runs gossipsa until the package is gone.
        self._serves("after keepalived's return", "alpha", *group)
        self._operator.follow(others[2:])
        self._is_as_before(*group)

    def two_groups(self) -> None:
        """Each host is the MASTER of one group, with its own connection, pool and next hop."""
        ip("core", "route add 10.99.1.0/24 via 10.0.0.101")
        for each in self._gateways:
            text = each.path(_SWANCTL).read_text().partition("include")[0].replace("staff", "guests")
            each.write(
                "/etc/swanctl/conf.d/guests.conf", text.replace(".100", ".101").replace("99.0", "99.1")
            )
        self._begin(
            _instance(1, "eth0", "192.0.2.100/24; 10.0.0.100/24 dev eth1")
            + _instance(2, "eth0", "192.0.2.101/24; 10.0.0.101/24 dev eth1", master="beta"),
            *("192.0.2.100", "192.0.2.101"),
        )
        self._type("beta", "gossipsa setup")
        self._serves("between the setups", "alpha", "192.0.2.100", "192.0.2.101")
        self._type("alpha", _JOIN)
        self._serves("after setup", "beta", "192.0.2.101", "10.0.0.101")
        self._check("both are active", lambda: self._is_only_on("alpha", "192.0.2.100", "10.0.0.100"))
        self._check("healthy", lambda: self._operator.type("alpha", "gossipsa doctor").returncode == 0)
        self._alpha.cut_power()
        self._check("a power cut keeps sessions", self._has_traffic)

    def failed_steps(self) -> None:
        """The operator starts on the MASTER. First charon fails to start there, then the test move fails."""
        group = ("192.0.2.100", "10.0.0.100", "10.0.7.1")
        self._begin(
            _instance(1, "eth0", "192.0.2.100/24; 10.0.0.100 dev eth1; 10.0.7.1/24 dev eth1.7"), group[0]
        )
        self._type("alpha", "gossipsa setup", status=1, says="Set up the other gateways first")
        self._type("beta", _JOIN)
        self._type("beta", "systemctl enable --now keepalived", status=1, says="masked")
        fault = "/etc/systemd/system/strongswan.service.d/fault.conf"
        self._alpha.write(fault, "[Service]\nExecStartPre=test ! -e /etc/strongswan.d/gossipsa.conf\n")
        self._alpha.expect_failure("strongswan", within_s=10)
        self._type("alpha", "systemctl daemon-reload; gossipsa setup", status=1, says="its earlier files")
        self._serves("after charon failed", "alpha", *group)
        self._alpha.run(f"rm {fault}; systemctl daemon-reload")
        shell("echo 8 > /proc/sys/net/ipv4/conf/eth1.7/arp_ignore", namespace="beta")
        self._type("alpha", "gossipsa setup", status=1, says="keepalived is back")
        self._serves("after the move failed", "alpha", *group)
        self._check("keepalived runs on the MASTER", lambda: self._with_keepalived() == ["alpha"])
        for name in ("beta", "alpha"):
            self._type(name, "gossipsa setup --undo")
        self._is_as_before(*group)

    def stale_route(self) -> None:
        """The router sends the pool to alpha's own address, and sends no redirects that would tell."""
        group = ("192.0.2.100", "10.0.0.100")
        ip("core", "route replace 10.99.0.0/16 via 10.0.0.10")
        shell(
            "sysctl -w net.ipv4.conf.all.send_redirects=0 net.ipv4.conf.inner.send_redirects=0",
            namespace="core",
        )
        self._begin(_instance(1, "eth0", "192.0.2.100/24; 10.0.0.100 dev eth1"), group[0])
        self._type("beta", "gossipsa setup")
        self._type("alpha", _JOIN, status=1, says="clients lose traffic: the reply went to alpha")
        self._check("keepalived is not back", lambda: not self._with_keepalived())
        self._serves("after the drill failed", "alpha", *group)
        self._type("alpha", "gossipsa status --safe-to-stop", status=1, says="NOT SAFE: beta")
        self._type("beta", "gossipsa verify", status=1, says="gossipsa setup --move-addresses")
        ip("core", "route replace 10.99.0.0/16 via 10.0.0.100")
        self._type("alpha", "gossipsa setup --move-addresses", says="2 of 2 drills passed")
        self._check("the test move keeps sessions", self._has_traffic)
        self._type("alpha", "gossipsa status --safe-to-stop", says="Not checked: that routers send")
        self._check("healthy", lambda: self._operator.type("beta", "gossipsa doctor").returncode == 0)

    def _begin(self, keepalived: str, *servers: str) -> None:
        for each in self._gateways:
            each.run("systemctl stop keepalived; swanctl --load-all")
            each.write("/etc/keepalived/keepalived.conf", keepalived.replace(";", "\n"))
        for each in self._gateways:
            each.run("systemctl start keepalived")
        self._before = [each.run(f"{_FILES}; {_KERNEL}").stdout for each in self._gateways]
        for user, server, master in zip(self._deployment.users, servers, ("alpha", "beta"), strict=False):
            self._start_client(User(name=user.name, server=server, is_behind_nat=True))
            self._serves(f"{server} with keepalived", master, server)

    def _is_as_before(self, *group: str) -> None:
        self._check("keepalived runs on both", lambda: self._with_keepalived() == ["alpha", "beta"])
        self._serves("at the end", "alpha", *group)
        for each, before in zip(self._gateways, self._before, strict=True):
            now = each.run(f"{_FILES}; {_KERNEL}").stdout
            # charon adds this rule, and a notify script may have stopped it.
            changed = {*before.splitlines()} ^ {*now.splitlines()}
            self._note(f"{each.name} is as before: {changed}", all("lookup 220" in line for line in changed))

    def _serves(self, when: str, holder: str, *addresses: str) -> None:
        self._check(f"{when}: only {holder} has the addresses", lambda: self._is_only_on(holder, *addresses))
        for client in self._clients:
            self._connect(client)
        self._check(f"{when}: clients have traffic", self._has_traffic)

    def _has_traffic(self) -> bool:
        traffic = Traffic(self._deployment.flows(self._connected, []), interval_s=0.2)
        time.sleep(0.5)
        return all(each["lost"] < each["sent"] for each in traffic.stop().values())

    def _is_only_on(self, holder: str, *addresses: str) -> bool:
        def held(name: str) -> set[str]:
            words = shell("ip -brief address", namespace=name).split()
            return {str(ip_interface(each).ip) for each in words if "/" in each} & {*addresses}

        return all(
            held(each.name) == ({*addresses} if each.name == holder else set()) for each in self._gateways
        )

    def _with_keepalived(self) -> list[str]:
        asked = "systemctl is-active keepalived && systemctl is-enabled keepalived"
        return [each.name for each in self._gateways if each.run(asked).returncode == 0]

    def _type(self, host: str, command: str, *, status: int = 0, says: str = "") -> None:
        done = self._operator.type(host, command)
        self._note(
            f"{host}# {command} exits with {status} {says}",
            done.returncode == status and says in done.stdout + done.stderr,
        )

    def _check(self, name: str, condition: Callable[[], bool]) -> None:
        deadline_s = time.monotonic() + 20
        while not (is_true := condition()) and time.monotonic() < deadline_s:
            time.sleep(0.5)
        self._note(name, is_true)

    def _note(self, name: str, is_true: bool) -> None:
        say(f"{'ok' if is_true else 'FAILED'}: {name}")
        self._checks[name] = is_true


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("case", choices=CASES)
    for option in ("--image", "--package", "--results"):
        parser.add_argument(option, type=Path, required=True)
    options = parser.parse_args()
    migration = Migration(OneLan(), image=options.image, package=options.package, results=options.results)
    checks: dict[str, bool] = {}
    try:
        migration.prepare(checks)
        getattr(migration, options.case)()
    finally:
        (options.results / FINDINGS_FILE).write_text(json.dumps(checks, indent=1))
        migration.keep_logs()


if __name__ == "__main__":
    main()
