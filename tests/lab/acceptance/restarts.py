"""Restarts gossipsa under its units in every way, while no replica could return its clients' records.

Runs in the lab's kernel.
"""

import argparse
import json
import signal
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from tests.lab.acceptance.chaos.layouts import SetUpPair
from tests.lab.acceptance.clients import User
from tests.lab.acceptance.credentials import for_swanctl
from tests.lab.acceptance.drill import FINDINGS_FILE
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.matrix.mesh import Mesh, ask_status, wait_for_replies
from tests.lab.acceptance.one_lan import SERVICE_ADDRESS
from tests.lab.certificates import CertificateAuthority
from tests.lab.waiting import wait_until

_READY_S = 90
_SETTLING_S = 12
"""Without its record, a client that sends is rekeyed within this time."""
_FILE = "/run/gossipsa/admin.sock.records"
_DAMAGE = (
    "gossipsa-python -c 'import pathlib, gossipsa.daemon.state.locked_memory as m;"
    f' data = m.LockedMemory(pathlib.Path("{_FILE}"), label=b"none").data; data[100:9000] = bytes(8900)\''
)


class Pair(SetUpPair):
    users = (
        User(name="laptop", server=SERVICE_ADDRESS, is_behind_nat=True),
        User(name="phone", server=SERVICE_ADDRESS, is_behind_nat=True),
    )

    def equip(self, gateway: Gateway, authority: CertificateAuthority) -> None:
        for_swanctl(gateway, authority, self.users)


def _segments(gateway: Gateway) -> list[list[str]]:
    """Return the owner, mode and status of each System V segment."""
    rows = (line.split() for line in gateway.run("ipcs -m").stdout.splitlines() if line.startswith("0x"))
    return [[*row[2:4], *row[6:]] for row in rows]


def _kill(gateway: Gateway) -> None:
    starts = len(gateway.logged("daemon-started"))
    gateway.signal("gossipsa", signal.SIGKILL)
    wait_until(lambda: len(gateway.logged("daemon-started")) > starts, timeout_s=60, what="a new daemon")


def _observe(mesh: Mesh, gateway: Gateway, action: Callable[[], object]) -> dict[str, Any]:
    """Return what the clients have seen of an action, and what a gateway has logged."""

    def counts() -> dict[str, int]:
        logs, journal = "".join(each.log() for each in mesh.clients), gateway.journal()
        return {
            "logins": logs.count("established between"),
            "rekeys": logs.count("inbound CHILD_SA"),
            "adopted": journal.count("client-adopted"),
            "discarded": journal.count("the restart store is discarded"),
        }

    traffic = mesh.start_traffic()
    wait_for_replies(traffic, 5)
    before = counts()
    action()
    time.sleep(_SETTLING_S)
    silent = wait_for_replies(traffic, 10)
    flows, status = traffic.stop().values(), ask_status(gateway)
    return {name: count - before[name] for name, count in counts().items()} | {
        "lost": sum(flow["lost"] for flow in flows),
        "silent": silent,
        "unprotected": status and dict(status.immovable),
        "segments": _segments(gateway),
    }


def _play(mesh: Mesh, found: dict[str, Any]) -> None:
    mesh.connect_clients()
    owner = mesh.owner()
    (standby,) = mesh.others(owner)

    def step(title: str, action: Callable[[], object], at: Gateway = owner) -> None:
        found[title] = _observe(mesh, at, action)
        print(title, found[title], flush=True)

    def typed(command: str) -> Callable[[], None]:
        return lambda: mesh.type(owner, command)

    def restart_unseen() -> None:
        standby.signal("gossipsa", signal.SIGSTOP)
        mesh.type(owner, "systemctl restart gossipsa")
        time.sleep(7)
        standby.signal("gossipsa", signal.SIGCONT)
        mesh.wait_ready(_READY_S)

    def stop_and_start() -> None:
        mesh.type(owner, "systemctl stop gossipsa")
        found["while stopped"] = _segments(owner)
        mesh.type(owner, "systemctl start gossipsa")

    step("restart beside a stalled standby", restart_unseen)
    standby.cut_power()
    time.sleep(5)
    step("stop and start", stop_and_start)
    step("restart in place", typed("gossipsa restart"))
    step("kill", lambda: _kill(owner))
    step("crash of charon", lambda: owner.signal("strongswan", signal.SIGKILL))
    step("damage", typed(f"systemctl stop gossipsa && {_DAMAGE} && systemctl start gossipsa"))
    mesh.type(owner, "systemctl restart gossipsa")
    step("crash loop", lambda: [_kill(owner) for _ in range(2)])
    step("restart after the crash loop", typed("systemctl restart gossipsa"))
    step("return of the standby", lambda: (mesh.boot(standby), mesh.wait_ready(_READY_S)))
    step("failover", owner.cut_power, standby)
    mesh.type(standby, "gossipsa leave && while systemctl --quiet is-active gossipsa; do sleep 1; done")
    found["after leave"] = _segments(standby)
    step("start after leave", lambda: mesh.type(standby, "systemctl start gossipsa"), standby)
    mesh.type(standby, "DEBIAN_FRONTEND=noninteractive apt-get -qy -o Dpkg::Use-Pty=0 purge gossipsa")
    found["after purge"] = _segments(standby)


def main() -> None:
    parser = argparse.ArgumentParser()
    for option in ("--image", "--package", "--results"):
        parser.add_argument(option, type=Path, required=True)
    options = parser.parse_args()
    mesh = Mesh(Pair(), **vars(options))
    found: dict[str, Any] = {}
    try:
        _play(mesh, found)
    finally:
        (options.results / FINDINGS_FILE).write_text(json.dumps(found, indent=1))
        mesh.keep_logs()


if __name__ == "__main__":
    main()
