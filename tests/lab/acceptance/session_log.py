"""The session log through a power cut, a reboot and a full disk. Runs inside the lab's kernel, like `drill`.

It only observes. `tests/system/test_session_log.py` judges the findings.
"""

import argparse
import json
import time
from pathlib import Path
from typing import Any

from tests.lab.acceptance.deployment import CHECK
from tests.lab.acceptance.drill import DEPLOYMENTS, FINDINGS_FILE
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.stops import Stops
from tests.lab.acceptance.testbed import PATIENCE_S
from tests.lab.waiting import wait_until


class SessionLog(Stops):
    """An operator asks a pair of gateways what became of its sessions."""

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
        self._end_and_cut_power()
        self._fill_disk()

    def _end_and_cut_power(self) -> None:
        owner, survivor = self._roles()
        leaving, ended, _ = self._connected.values()
        before = {each["virtual_ips"][0]: each for each in self._note("connected", survivor)["sessions"]}
        self._findings["addresses"] = [each.address for each in self._connected.values()]
        self._type(survivor, f"gossipsa disconnect {before[ended.address]['client']}")
        leaving.disconnect()
        time.sleep(0.5)
        self._findings["journal"] = [line for _, line in owner.logged("event=client-") if "identity=" in line]
        owner.cut_power()
        time.sleep(5)
        self._note("after the cut", survivor)
        self._type(survivor, f"gossipsa explain {self._findings['addresses'][0]}")
        self._findings["mode"] = self._type(survivor, "stat -c '%a %U' /var/lib/gossipsa/sessions.db").strip()
        survivor.cut_power()
        self._boot([survivor])
        self._note("after both cuts", survivor)
        self._boot([owner])
        for client in self._connected.values():
            client.disconnect()
            self._connect(client)

    def _fill_disk(self) -> None:
        owner, standby = self._roles()
        for gateway in (owner, standby):
            gateway.fill_disk()
        client = next(iter(self._connected.values()))
        client.disconnect()
        self._findings["logs in with a full disk"] = client.connect()
        self._roles()
        self._note("full disk", standby)
        with self._step("failover with a full disk"):
            owner.cut_power()
            time.sleep(5)
            standby.free_disk()
            wait_until(lambda: standby.logged("session-log-resumed"), timeout_s=PATIENCE_S, what="the log")
            self._note("disk freed", standby)
            owner.free_disk()
            self._boot([owner])

    def _note(self, name: str, gateway: Gateway) -> dict[str, Any]:
        self._type(gateway, "gossipsa sessions")
        self._findings[name] = json.loads(gateway.run("gossipsa sessions --json 2> /dev/null").stdout)
        return self._findings[name]


def main() -> None:
    parser = argparse.ArgumentParser()
    for option in ("--image", "--package", "--results"):
        parser.add_argument(option, type=Path, required=True)
    options = parser.parse_args()
    lab = SessionLog(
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
