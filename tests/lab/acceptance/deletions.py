"""charon deletes IKE_SAs while gossipsa runs, and while it is down. Runs inside the lab's kernel.

It only observes. `tests/system/test_deletions.py` judges the findings.
"""

import argparse
import json
import re
import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.lab.acceptance.clients import ACCESS, Client
from tests.lab.acceptance.console import say
from tests.lab.acceptance.deployment import CHECK
from tests.lab.acceptance.drill import DEPLOYMENTS, FINDINGS_FILE
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.network import shell
from tests.lab.acceptance.stops import Stops, _status
from tests.lab.acceptance.testbed import PATIENCE_S
from tests.lab.waiting import wait_until

_SETTLE_S = 6
_IMPATIENT = "charon {\n retransmit_tries = 2\n retransmit_timeout = 1\n retransmit_base = 1\n}\n"


class Deletions(Stops):
    """The clients miss each DELETE, so that only the gateways can end their sessions."""

    def run(self, findings: dict[str, Any]) -> None:
        self._findings = findings
        self._build_network()
        self._start_without_gossipsa()
        for section in self._sections_before(CHECK):
            self._operator.follow(self._page[section])
        for user in self._deployment.users:
            client = self._start_client(user)
            client.use_later_server()
            self._connect(client)
        self._while_running()
        self._while_down()

    def _while_running(self) -> None:
        owner, _ = self._roles()
        first, second, _ = self._connected.values()
        with self._deaf():
            self._terminate(owner, first)
            self._type(owner, f"gossipsa disconnect {second.address}")
        for client in (first, second):
            self._connect(client)
        first.disconnect()
        self._connect(first)
        time.sleep(1)
        lines = (line for _, line in owner.logged("client-gone"))
        self._findings["reasons"] = [re.findall(r"reason=([a-z-]+)", line) for line in lines]
        say(f"RESULT reasons: {self._findings['reasons']}")

    def _while_down(self) -> None:
        first = next(iter(self._connected.values()))
        for gateway in self._gateways:
            gateway.write("/etc/systemd/system/strongswan.service.d/once.conf", "[Service]\nRestart=no\n")
            self._type(gateway, "systemctl daemon-reload")
        for step in ("termination and crash", "termination and crash without a marker"):
            with self._down(step) as owner, self._deaf():
                self._terminate(owner, first)
                owner.signal("strongswan", signal.SIGKILL)
                if "marker" in step:
                    time.sleep(1)
                    self._type(owner, "rm /run/gossipsa/charon-stopped")
        with self._down("termination and stop") as owner, self._deaf():
            self._terminate(owner, first)
            self._type(owner, "systemctl stop strongswan")
        with self._down("signal") as owner, self._deaf():
            owner.signal("strongswan", signal.SIGTERM)
            time.sleep(1)
        owner, _ = self._roles()
        owner.write("/etc/strongswan.d/impatient.conf", _IMPATIENT)
        self._type(owner, "swanctl --reload-settings")
        self._connect(first)
        with self._down("timeout") as owner:
            owner.node.disconnect()
            time.sleep(_SETTLE_S)
            self._type(owner, f"swanctl --rekey --ike-id {self._number(owner, first)}")
            wait_until(lambda: owner.logged("giving up"), timeout_s=PATIENCE_S, what="the timeout")
            owner.node.reconnect()

    @contextmanager
    def _down(self, name: str) -> Iterator[Gateway]:
        """Yield the owner with its gossipsa stopped. Note which clients are served once it is back."""
        owner, standby = self._roles()
        sessions = self._sessions()
        self._type(owner, "systemctl stop gossipsa")
        yield owner
        time.sleep(_SETTLE_S)
        found = self._findings[name] = {"taken over": len(_status(standby)["clients"])}
        found["marker"] = owner.run("cat /run/gossipsa/charon-stopped").stdout
        self._type(owner, "systemctl start strongswan gossipsa")
        time.sleep(2 * _SETTLE_S)
        listed = "".join(self._type(each, "swanctl --list-sas") for each in self._gateways)
        found["served"] = [
            f"[{client.address}]" in listed and client.has_kept(sessions[each])
            for each, client in self._connected.items()
        ]
        say(f"RESULT {name}: {found}")
        for client, is_served in zip(tuple(self._connected.values()), found["served"], strict=True):
            if not is_served:
                self._connect(client)

    @contextmanager
    def _deaf(self) -> Iterator[None]:
        for name in self._connected:
            shell(f"iptables-legacy -I FORWARD -o {name} -j DROP", namespace=ACCESS)
        yield
        time.sleep(0.2)
        for name in self._connected:
            shell(f"iptables-legacy -D FORWARD -o {name} -j DROP", namespace=ACCESS)

    def _terminate(self, gateway: Gateway, client: Client) -> None:
        self._type(gateway, f"swanctl --terminate --force --ike-id {self._number(gateway, client)}")

    def _number(self, gateway: Gateway, client: Client) -> str:
        listed = re.split(r"^\S+: #", gateway.run("swanctl --list-sas").stdout, flags=re.MULTILINE)
        return next(each.split(",")[0] for each in listed if f"[{client.address}]" in each)


def main() -> None:
    parser = argparse.ArgumentParser()
    for option in ("--image", "--package", "--results"):
        parser.add_argument(option, type=Path, required=True)
    options = parser.parse_args()
    lab = Deletions(
        DEPLOYMENTS["lan"](), image=options.image, package=options.package, results=options.results
    )
    findings: dict[str, Any] = {}
    try:
        lab.run(findings)
    finally:
        (options.results / FINDINGS_FILE).write_text(json.dumps(findings, indent=1))
        lab.keep_logs()


if __name__ == "__main__":
    main()
