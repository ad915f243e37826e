"""Stops of strongSwan that the fault matrix does not cover. Runs inside the lab's kernel, like `drill`.

It only observes. `tests/system/test_stops.py` judges the findings.
"""

import argparse
import json
import signal
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from gossipsa.daemon.admin.admin_client import DaemonUnreachableError, ask_daemon
from tests.lab.acceptance.console import say
from tests.lab.acceptance.deployment import CHECK
from tests.lab.acceptance.drill import DEPLOYMENTS, FINDINGS_FILE
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.images import STARTER
from tests.lab.acceptance.testbed import PATIENCE_S, Testbed
from tests.lab.acceptance.traffic import Traffic
from tests.lab.waiting import wait_until

_LATE_CHARON = "[Service]\nExecStartPre=sh -c 'until [ -S /run/gossipsa/admin.sock ]; do sleep 0.2; done'\n"
"""With this drop-in, a booting gateway joins the mesh before it has a charon."""


class Stops(Testbed):
    """Maintenance on a pair of gateways with a service address."""

    def run(self, findings: dict[str, Any]) -> None:
        self._findings = findings
        is_starter = self._deployment.ike_daemon == STARTER
        self._unit = "strongswan-starter" if is_starter else "strongswan"
        self._upgrade = f"apt-get -qq install --reinstall {self._unit if is_starter else 'charon-systemd'}"
        self._build_network()
        self._start_without_gossipsa()
        for section in self._sections_before(CHECK):
            self._operator.follow(self._page[section])
        for user in self._deployment.users:
            client = self._start_client(user)
            client.use_later_server()
            self._connect(client)
        self._keep_sessions()
        self._lose_sessions()

    def _keep_sessions(self) -> None:
        with self._step("gossipsa alone, and apt without a restart") as (holder, _):
            self._type(holder, f"systemctl restart gossipsa && SYSTEMD_OFFLINE=1 {self._upgrade}")
        with self._step("upgrade with a pinned address") as (holder, _):
            address = _status(holder)["addresses"][0]["address"]
            self._type(holder, f"gossipsa addresses pin {address} && {self._upgrade}")
        with self._step("both restart at once"), ThreadPoolExecutor() as pool:
            list(pool.map(lambda each: self._type(each, f"systemctl restart {self._unit}"), self._gateways))
        with self._step("restart together with gossipsa") as (holder, _):
            self._type(holder, f"systemctl restart gossipsa {self._unit}")
        with self._step("second reboot during the first") as (holder, standby), ThreadPoolExecutor() as pool:
            holder.write(f"/etc/systemd/system/{self._unit}.service.d/late.conf", _LATE_CHARON)
            holder.shut_down("reboot")
            second = pool.submit(standby.shut_down, "reboot")
            self._boot([holder])
            second.result()
            self._boot([standby])

    def _lose_sessions(self) -> None:
        holder, standby = self._roles()
        drop_in = f"/etc/systemd/system/{self._unit}.service.d/gossipsa-drain.conf"
        self._findings["doctor"] = standby.run("gossipsa doctor").stdout
        standby.write(drop_in, "")
        self._findings["doctor without the drop-in"] = standby.run(
            f"systemctl daemon-reload; gossipsa doctor; rm {drop_in}; systemctl daemon-reload"
        ).stdout
        standby.signal("gossipsa", signal.SIGSTOP)
        self._stop("hung gossipsa", standby)
        standby.cut_power()
        time.sleep(3)
        self._stop("no standby", holder)

    def _stop(self, name: str, gateway: Gateway) -> None:
        gateway.journal(only_new=True)
        self._type(gateway, f"systemctl stop {self._unit}")
        state = self._type(gateway, f"systemctl show --value -p ActiveState {self._unit}")
        self._findings[name] = {"state": state.strip(), "log": gateway.journal(only_new=True)}

    @contextmanager
    def _step(self, name: str) -> Iterator[tuple[Gateway, Gateway]]:
        """Yield the holder and the standby, and record the effect of the block."""
        roles, sessions = self._roles(), self._sessions()
        traffic = Traffic(self._deployment.flows(self._connected, []), interval_s=0.1)
        yield roles
        holder, _ = self._roles()
        self._findings[name] = {
            "outages_s": {flow: each["outage_s"] for flow, each in traffic.stop().items()},
            "sessions_kept": all(self._connected[each].has_kept(spi) for each, spi in sessions.items()),
            "moved": holder is not roles[0],
        }
        say(f"RESULT {name}: {self._findings[name]}")

    def _roles(self) -> tuple[Gateway, Gateway]:
        wait_until(self._is_protected, timeout_s=PATIENCE_S, what="all clients to be protected", interval_s=1)
        first, second = self._gateways
        return (first, second) if _status(first)["addresses"][0]["holder"] == first.name else (second, first)

    def _is_protected(self) -> bool:
        try:
            statuses = [_status(each) for each in self._gateways]
        except DaemonUnreachableError:
            return False
        protected = sum(bool(client["movable"]) for each in statuses for client in each["clients"])
        return protected == len(self._connected) and not any(each["draining"] for each in statuses)

    def _sessions(self) -> dict[str, str | None]:
        return {name: client.session().get("responder-spi") for name, client in self._connected.items()}

    def _type(self, gateway: Gateway, command: str) -> str:
        done = self._operator.type(gateway.name, command)
        done.check_returncode()
        return done.stdout


def _status(gateway: Gateway) -> dict[str, Any]:
    return ask_daemon(gateway.running_path("/run/gossipsa/admin.sock"), {"op": "status"})


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("deployment", choices=DEPLOYMENTS)
    for option in ("--image", "--package", "--results"):
        parser.add_argument(option, type=Path, required=True)
    options = parser.parse_args()
    deployment = DEPLOYMENTS[options.deployment]()
    stops = Stops(deployment, image=options.image, package=options.package, results=options.results)
    findings: dict[str, Any] = {}
    try:
        stops.run(findings)
    finally:
        (options.results / FINDINGS_FILE).write_text(json.dumps(findings, indent=1))
        stops.keep_logs()


if __name__ == "__main__":
    main()
