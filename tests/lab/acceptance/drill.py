"""One deployment from its starting point to the second power cut. Runs inside the lab's kernel:

    python -m tests.lab.acceptance.drill DEPLOYMENT --image DIRECTORY --package FILE --results DIRECTORY

It only observes. `tests/system/test_acceptance.py` judges the findings.
"""

import argparse
import json
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import Any

from tests.lab.acceptance.client_agent import ClientAgent
from tests.lab.acceptance.clients import ACCESS, PUBLIC_ADDRESSES
from tests.lab.acceptance.cloud import CloudVms
from tests.lab.acceptance.cloud_vpn import CloudVpn
from tests.lab.acceptance.console import say
from tests.lab.acceptance.deployment import CHECK, Deployment
from tests.lab.acceptance.faults import SitesWithFaults
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.manual import Command, Step
from tests.lab.acceptance.network import OUTSIDE, shell
from tests.lab.acceptance.one_address import OneAddress
from tests.lab.acceptance.one_lan import OneLan
from tests.lab.acceptance.plugins import CloudWithPlugins
from tests.lab.acceptance.sandbox import inspect_sandbox
from tests.lab.acceptance.site_to_site import SiteToSite
from tests.lab.acceptance.testbed import PATIENCE_S, Testbed
from tests.lab.acceptance.three_sites import SitesWithAuthority, SitesWithBird, SitesWithFrr
from tests.lab.acceptance.traffic import Traffic
from tests.lab.acceptance.tutorial import SetupFromKeepalived, Tutorial
from tests.lab.capture import Capture, Exchange, repeated_sequence_numbers
from tests.lab.clear_text import ClearTextWatch
from tests.lab.waiting import wait_until

DEPLOYMENTS: dict[str, type[Deployment]] = {
    "lan": OneLan,
    "bird": SitesWithBird,
    "frr": SitesWithFrr,
    "authority": SitesWithAuthority,
    "cloud": CloudVms,
    "tutorial": Tutorial,
    "keepalived": SetupFromKeepalived,
    "agent": ClientAgent,
    "site": SiteToSite,
    "vpn": CloudVpn,
    "faults": SitesWithFaults,
    "plugins": CloudWithPlugins,
    "one-address": OneAddress,
}
FINDINGS_FILE = "findings.json"
SWITCH_OVER = "Switch over"
"""The maintenance window of a page whose gateways already serve clients."""

_DURING_CUT, _AFTER_CUT, _AFTER_REBOOT = "Test a failover", "See what happened", "Fail back"
_AFTER_CUT_S = 9.0
"""Includes the rekey that follows a takeover."""
_BIND_HA_PORT = """setpriv --reuid nobody --regid nogroup --clear-groups perl -MSocket -e '
    for $address ("127.0.0.1", "127.0.0.2", "0.0.0.0") {
        socket(S, PF_INET, SOCK_DGRAM, 0); setsockopt(S, SOL_SOCKET, SO_REUSEADDR, 1);
        print bind(S, sockaddr_in(4510, inet_aton($address))) ? "bound\\n" : "refused\\n"
    }'"""


class Drill(Testbed):
    def __init__(self, deployment: Deployment, *, image: Path, package: Path, results: Path) -> None:
        super().__init__(deployment, image=image, package=package, results=results)
        self._failover_test = {
            section: self._page.pop(section, []) for section in (_DURING_CUT, _AFTER_CUT, _AFTER_REBOOT)
        }
        self.findings: dict[str, Any] = {"traffic": {}, "doctor": {}, "addresses": {}, "ha_port": {}}

    def run(self) -> None:
        self._build_network()
        watch = ClearTextWatch(self._results / "clear-text.pcap", namespace=OUTSIDE)
        self._start_without_gossipsa()
        if SWITCH_OVER in self._page:
            self._install()
            self._switch_over()
        else:
            self._build_from_scratch()
        self._check()
        self.findings["sandbox"] = [inspect_sandbox(each) for each in self._gateways]
        self.findings["faults"] = self._deployment.try_faults(self._operator)
        self._fail_twice()
        survivors = [each for each in self._gateways if each.is_up]
        self.findings.update(self._deployment.finish(self._operator, survivors))
        leaks = [packet for packet in watch.stop() if not self._deployment.is_expected(packet)]
        self.findings["clear_text"] = sorted({str(packet) for packet in leaks})

    def _build_from_scratch(self) -> None:
        """Follow a page whose gateways have no clients yet. The page connects its own users."""
        for section in self._sections_before(CHECK):
            self._operator.follow(self._page.pop(section))
            if self._gateways[0].path("/usr/bin/gossipsa").exists():
                self._try_ha_port(section, self._gateways[0])
        for user in self._deployment.users:
            self._add_client(user)
        # The check may begin by connecting them.
        while self._page[CHECK] and self._page[CHECK][0].host in [each.name for each in self._page_clients]:
            self._operator.follow([self._page[CHECK].pop(0)])
        for client in self._page_clients:
            wait_until(client.is_connected, timeout_s=PATIENCE_S, what=f"{client.name} to connect")
            self._connected[client.name] = client

    def _install(self) -> None:
        """Follow the page up to its maintenance window. No client may notice."""
        for client in self._page_clients:
            self._connect(client)
        for user in self._deployment.users:
            self._add_client(user)
        sessions = self._sessions()
        with self._traffic("installation", self._gateways, interval_s=0.25):
            for section in self._sections_before(SWITCH_OVER):
                self._operator.follow(self._page.pop(section))
                self._try_ha_port(section, self._gateways[0])
        self.findings["sessions_kept_by_installation"] = self._sessions() == sessions
        self.findings["doctor"]["before the restart"] = self._doctor(self._gateways[0])

    def _switch_over(self) -> None:
        self._operator.follow(self._page.pop(SWITCH_OVER))
        self._wait_routed(self._gateways)
        for client in self._connected.values():
            client.use_later_server()
            self._connect(client)
        for section in self._sections_before(CHECK):
            self._operator.follow(self._page.pop(section))

    def _check(self) -> None:
        # A person needs a moment to get here from the last client's terminal.
        time.sleep(3 if self._page_clients else 0)
        for steps in self._page.values():
            self._operator.follow(steps)

    def _fail_twice(self) -> None:
        first, *others = self._gateways
        capture = Capture(ACCESS, "uplink", self._results / "clients.pcap")
        self._cut(first, "first cut", meanwhile=self._failover_test[_DURING_CUT])
        self._operator.follow(self._failover_test[_AFTER_CUT])
        with self._traffic("reboot", others, interval_s=0.25):
            # This changes the metric of the moved clients' routes. Routers must not lose them.
            self._operator.follow([Command(max(others, key=_kernel_sas).name, "systemctl restart gossipsa")])
            self._boot([first])
            self._add_client(self._deployment.newcomers[0])
            if self._failover_test[_AFTER_REBOOT]:
                self._wait_for_doctor(first)
                self._operator.follow(self._failover_test[_AFTER_REBOOT])
        self._try_ha_port("reboot", first)
        # In a tie, the first gateway stays up: the last client may connect to its own address.
        self._cut(max((*others, first), key=_kernel_sas), "second cut")
        self._add_client(self._deployment.newcomers[1])
        with self._traffic("end", self._gateways, interval_s=0.25):
            time.sleep(3)
        packets = capture.stop()
        newcomers = {self._connected[user.name].public_address for user in self._deployment.newcomers}
        from_clients = (
            each for each in packets.ike if ip_address(each.source) in ip_network(PUBLIC_ADDRESSES)
        )
        handshakes = {
            (packet.source, packet.spi_i)
            for packet in from_clients
            if packet.exchange == Exchange.IKE_SA_INIT and not packet.is_response
        }
        self.findings["handshakes"] = sorted(source for source, _ in handshakes if source not in newcomers)
        self.findings["newcomers_seen"] = len(newcomers & {source for source, _ in handshakes})
        self.findings["esp_packets"] = len(packets.esp)
        self.findings["repeated_sequence_numbers"] = repeated_sequence_numbers(packets.esp)

    def _cut(self, victim: Gateway, phase: str, *, meanwhile: Sequence[Step] = ()) -> None:
        """Cut the power as soon as `doctor` on that gateway reports no problem."""
        self.findings["doctor"][phase] = self._wait_for_doctor(victim)
        sessions = self._sessions()
        survivors = [each for each in self._gateways if each is not victim]
        with ThreadPoolExecutor() as terminal, self._traffic(phase, survivors, interval_s=0.1):
            typed = terminal.submit(self._operator.follow, meanwhile)
            time.sleep(3 if meanwhile else 1)
            say(f"POWER CUT of {victim.name}, which has {_kernel_sas(victim)} SAs")
            victim.cut_power()
            time.sleep(_AFTER_CUT_S)
        typed.result()
        self.findings.setdefault("kernel_sas", {})[phase] = {
            each.name: _kernel_sas(each) for each in survivors
        }
        self.findings.setdefault("sessions_kept", {})[phase] = all(
            self._connected[name].has_kept(spi) for name, spi in sessions.items()
        )

    @contextmanager
    def _traffic(self, phase: str, gateways: Sequence[Gateway], *, interval_s: float) -> Iterator[None]:
        flows = self._deployment.flows(self._connected, [each for each in gateways if each.is_up])
        traffic = Traffic(flows, interval_s=interval_s)
        yield
        found = self.findings["traffic"][phase] = traffic.stop()
        self.findings["addresses"][phase] = {name: each.address for name, each in self._connected.items()}
        outages = ", ".join(f"{name} {each['outage_s']} s" for name, each in found.items())
        say(f"{phase}: longest outages: {outages}")

    def _sessions(self) -> dict[str, str | None]:
        return {name: client.session().get("responder-spi") for name, client in self._connected.items()}

    def _wait_for_doctor(self, gateway: Gateway) -> int:
        """Return the exit status of `doctor` once it is 0, or after a timeout."""
        deadline_s = time.monotonic() + PATIENCE_S
        while (status := self._doctor(gateway)) and time.monotonic() < deadline_s:
            time.sleep(2)
        return status

    def _doctor(self, gateway: Gateway) -> int:
        return self._operator.type(gateway.name, "gossipsa doctor").returncode

    def _try_ha_port(self, when: str, gateway: Gateway) -> None:
        self.findings["ha_port"][when] = gateway.run(_BIND_HA_PORT).stdout.split()


def _kernel_sas(gateway: Gateway) -> int:
    return int(shell("ip xfrm state count", namespace=gateway.name).split()[-1])


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("deployment", choices=DEPLOYMENTS)
    for option in ("--image", "--package", "--results"):
        parser.add_argument(option, type=Path, required=True)
    options = parser.parse_args()
    drill = Drill(
        DEPLOYMENTS[options.deployment](),
        image=options.image,
        package=options.package,
        results=options.results,
    )
    try:
        drill.run()
    finally:
        (options.results / FINDINGS_FILE).write_text(json.dumps(drill.findings, indent=1))
        drill.keep_logs()


if __name__ == "__main__":
    main()
