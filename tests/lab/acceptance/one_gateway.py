"""From one gateway to a pair, by an operator who has only SSH. Runs inside the lab's kernel, like `drill`.

Each check has a name, and `tests/system/test_one_gateway.py` requires all to pass.
"""

import argparse
import dataclasses
import json
import shlex
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from tests.lab.acceptance import credentials
from tests.lab.acceptance.changes.pair import ExamplePair
from tests.lab.acceptance.clients import User
from tests.lab.acceptance.console import say
from tests.lab.acceptance.deployment import CHECK
from tests.lab.acceptance.drill import FINDINGS_FILE
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.manual import Command, Step
from tests.lab.acceptance.network import Node, ip, shell
from tests.lab.acceptance.one_lan import SERVICE_ADDRESS, GatewayPair, OneLan, gateway_node
from tests.lab.acceptance.testbed import Testbed
from tests.lab.acceptance.traffic import Traffic
from tests.lab.certificates import CertificateAuthority
from tests.lab.debian_root import DebianRoot
from tests.lab.systems import System

OLD, NEW = "192.0.2.10", "192.0.2.11"
_START = "Starting point"


class _Unconfigured(Node):
    """Gets its addresses and routes from the host's own network configuration."""

    def plug_in(self) -> None:
        super().plug_in()
        ip(self.name, *(f"address flush dev {port.interface} scope global" for port in self.ports))


class OneGateway(GatewayPair):
    page = "deployments/one-gateway"
    gateways = (_Unconfigured("alpha", gateway_node("alpha", 10).ports), gateway_node("beta", 20))
    users = (
        User(name="laptop", server=OLD, is_behind_nat=True),
        User(name="tablet", server=OLD, is_behind_nat=True, has_mobike=False),
    )

    @classmethod
    def image(cls, system: System) -> DebianRoot:
        ssh = ExamplePair.image(system)
        packages = [each for each in ssh.packages if each != "libcharon-extra-plugins"]
        return dataclasses.replace(ssh, name=f"{system.name}-ifupdown", packages=(*packages, "ifupdown"))

    @classmethod
    def sections(cls) -> dict[str, list[Step]]:
        sections = super().sections()
        sections[_START] += (
            dataclasses.replace(each, text=each.text.replace(SERVICE_ADDRESS, OLD))
            for each in OneLan.sections()[_START]
            if each.path.endswith("swanctl.conf")
        )
        return sections

    def build_network(self, scratch: Path) -> None:
        super().build_network(scratch)
        self.route_pool("10.0.0.10")
        ip("internet", "link add office up type veth peer name office-end")

    def route_pool(self, next_hop: str) -> None:
        ip("core", f"route replace {self.client_networks} via {next_hop}")

    def equip(self, gateway: Gateway, authority: CertificateAuthority) -> None:
        credentials.for_swanctl(gateway, authority, self.users)


class _Office(Node):
    """A network behind the outer router, so that SSH needs the gateways' default routes."""

    def plug_in(self) -> None:
        shell(f"ip netns add {self.name}")
        ip("internet", f"link set office-end netns {self.name}", "address add 198.51.100.1/24 dev office")
        ip(
            self.name,
            "link set lo up",
            "link set office-end up",
            "address add 198.51.100.2/24 dev office-end",
            "route add default via 198.51.100.1",
        )


class _Login:
    """Stands in for a host's console: one SSH connection carries all commands, and is never opened again."""

    def __init__(self, workstation: Gateway, host: Gateway, address: str) -> None:
        self._workstation, self.path, self.write = workstation, host.path, host.write
        self._ssh = f"ssh -S /run/{address} root@{address}"
        opened = workstation.run(f"{self._ssh} -MfN -o ConnectTimeout=20 > /dev/null 2> /run/ssh.log")
        assert opened.returncode == 0, workstation.run("cat /run/ssh.log").stdout

    def run(self, command: str, *, typed: str = "") -> subprocess.CompletedProcess[str]:
        return self._workstation.run(self._remote(command), typed=typed)

    def converse(self, command: str, answer: Callable[[str], str]) -> subprocess.CompletedProcess[str]:
        return self._workstation.converse(self._remote(command), answer)

    def _remote(self, command: str) -> str:
        return f"{self._ssh} -o ProxyCommand=false {shlex.quote(command)}"


class Conversion(Testbed):
    def __init__(self, *, image: Path, package: Path, results: Path) -> None:
        self._network = OneGateway()
        super().__init__(self._network, image=image, package=package, results=results)
        self._alpha, self._beta = self._gateways
        layers = (image,)
        self._workstation = Gateway(_Office("workstation", ()), layers=layers, scratch=self._scratch)
        self.checks: dict[str, bool] = {}

    def run(self) -> None:
        self._begin()
        self._follow("Prepare both hosts")
        self._follow_refusal()
        self._follow("Add alpha's new address")
        first_login = self._operator.hosts["alpha"]
        self._log_in(self._alpha, NEW)
        self._follow("Free the old address")
        self._check("the first login has survived", lambda: first_login.run("true").returncode == 0)
        self._check("sessions have survived so far", self._has_traffic)

        self._follow("Set up alpha")
        for client in self._clients:
            self._connect(client)
        self._check("clients have traffic before the router is changed", self._has_traffic)
        self._network.route_pool("10.0.0.100")
        self._check("clients have traffic by the linked address", self._has_traffic)
        sessions = self._sessions()
        joined = self._operator.type("beta", self._page["Set up beta"][0].text)
        self._note("beta joins", joined.returncode == 0)
        self._note("the test move has run", f"Moved {OLD} to beta" in joined.stdout)
        self._check("the test move keeps sessions", self._has_traffic)
        self._follow(CHECK)

        self._alpha.cut_power()
        self._check("a power cut keeps sessions", self._has_traffic)
        self._boot([self._alpha])
        self._log_in(self._alpha, NEW)
        self._check("the drills pass", lambda: not self._type("alpha", "gossipsa verify"))
        self._check("the pair is healthy again", lambda: not self._type("alpha", "gossipsa doctor"))
        self._note("alpha has booted without the address", f"{OLD}/" not in ip("alpha", "address"))
        self._note("the address moves back", not self._type("beta", f"gossipsa addresses move {OLD}"))
        self._check("clients have traffic at the end", self._has_traffic)
        self._note(
            "no client has reconnected",
            all(it.has_kept(spi) for it, spi in zip(self._clients, sessions, strict=True)),
        )

    def _begin(self) -> None:
        self._build_network()
        self._start_without_gossipsa()
        self._workstation.path("/etc/systemd/system/default.target").symlink_to(
            "/lib/systemd/system/basic.target"
        )
        hosts = self._workstation.path("/root/.ssh/known_hosts")
        hosts.write_text(hosts.read_text().replace("alpha,beta", "192.0.2.*"))
        self._boot([self._workstation])
        self._operator.hosts["workstation"] = self._workstation
        self._log_in(self._alpha, OLD)
        self._log_in(self._beta, "192.0.2.20")
        for user in self._deployment.users:
            self._add_client(user)
        self._check("the single gateway serves its clients", self._has_traffic)

    def _follow_refusal(self) -> None:
        """The operator tries the command too early, on either host."""
        command = self._page["Set up alpha"][0].text
        said = {host: self._operator.type(host, command).stdout for host in ("alpha", "beta")}
        self._note("beta does not take alpha's address", "another host on eth0 answers" in said["beta"])
        for section in ("Add alpha's new address", "Free the old address"):
            for step in self._page[section]:
                if isinstance(step, Command) and step.host == "alpha":
                    self._note(f"setup prints {step.text}", step.text in said["alpha"].replace("NEW", NEW))
        other = self._operator.type("alpha", f"gossipsa setup --dry-run --service-address {SERVICE_ADDRESS}")
        self._note("a new address gets a warning", f"clients are connected to {OLD}," in other.stdout)
        written = [each.path("/etc/gossipsa/gossipsa.toml").exists() for each in self._gateways]
        self._note("the refusals change nothing", not any(written))

    def _log_in(self, host: Gateway, address: str) -> None:
        say(f"logging in at {address}")
        self._workstation.run(f"rm -f /run/{address}")
        self._operator.hosts[host.name] = _Login(self._workstation, host, address)

    def _follow(self, section: str) -> None:
        self._operator.follow(self._page[section])

    def _type(self, host: str, command: str) -> int:
        return self._operator.type(host, command).returncode

    def _sessions(self) -> list[str | None]:
        return [each.session().get("responder-spi") for each in self._clients]

    def _has_traffic(self) -> bool:
        traffic = Traffic(self._deployment.flows(self._connected, []), interval_s=0.2)
        time.sleep(0.5)
        return all(each["lost"] < each["sent"] for each in traffic.stop().values())

    def _check(self, name: str, condition: Callable[[], bool]) -> None:
        deadline_s = time.monotonic() + 30
        while not (is_true := condition()) and time.monotonic() < deadline_s:
            time.sleep(0.5)
        self._note(name, is_true)

    def _note(self, name: str, is_true: bool) -> None:
        say(f"{'ok' if is_true else 'FAILED'}: {name}")
        self.checks[name] = is_true


def main() -> None:
    parser = argparse.ArgumentParser()
    for option in ("--image", "--package", "--results"):
        parser.add_argument(option, type=Path, required=True)
    options = parser.parse_args()
    conversion = Conversion(image=options.image, package=options.package, results=options.results)
    try:
        conversion.run()
    finally:
        (options.results / FINDINGS_FILE).write_text(json.dumps(conversion.checks, indent=1))
        conversion.keep_logs()


if __name__ == "__main__":
    main()
