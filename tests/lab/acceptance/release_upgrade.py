"""Upgrades a pair from Debian 12 to 13 under a client, and then purges gossipsa. Runs in the lab's kernel.

The operator forgets to drain: each gateway has the client when apt starts. Only Python, strongSwan and their
libraries are upgraded, because all packages would take many minutes in user-mode Linux.
"""

import argparse
import json
import time
from pathlib import Path
from typing import Any

from tests.lab.acceptance.chaos.layouts import SetUpPair
from tests.lab.acceptance.clients import User
from tests.lab.acceptance.credentials import for_swanctl
from tests.lab.acceptance.drill import FINDINGS_FILE
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.images import NEXT_RELEASE, UPGRADABLE
from tests.lab.acceptance.matrix.mesh import Mesh, wait_for_replies
from tests.lab.acceptance.one_lan import SERVICE_ADDRESS
from tests.lab.certificates import CertificateAuthority

_APT = "DEBIAN_FRONTEND=noninteractive apt-get -qy -o Dpkg::Options::=--force-confold -o Dpkg::Use-Pty=0"
_START_S = 25
"""Until charon has taken its HA segments, and gossipsa has examined its host for the first time."""
_IDLE_S = 20


class UpgradablePair(SetUpPair):
    ike_daemon = UPGRADABLE
    users = (User(name="laptop", server=SERVICE_ADDRESS, is_behind_nat=True),)

    def equip(self, gateway: Gateway, authority: CertificateAuthority) -> None:
        for_swanctl(gateway, authority, self.users)


def _idle_log(mesh: Mesh) -> list[str]:
    """What gossipsa and charon log while nothing happens."""
    since_s = int(time.time()) + _START_S
    time.sleep(_START_S + _IDLE_S)
    read = f"journalctl -q -o cat --since @{since_s} -u 'gossipsa*' -u strongswan"
    return [line for each in mesh.gateways for line in each.run(read).stdout.splitlines()]


def _upgrade(mesh: Mesh, gateway: Gateway) -> dict[str, Any]:
    was_owner = mesh.owner() is gateway
    traffic = mesh.start_traffic()
    gateway.write("/etc/apt/sources.list", f"deb [trusted=yes] file:{NEXT_RELEASE} ./\n")
    mesh.type(gateway, f"{_APT} update && {_APT} install python3 charon-systemd")
    mesh.type(gateway, f"{_APT} purge libpython3.11-minimal")
    mesh.wait_ready(timeout_s=90)
    wait_for_replies(traffic, 5)
    return {
        "was_owner": was_owner,
        "outage_s": max(flow["outage_s"] for flow in traffic.stop().values()),
        "session": mesh.clients[0].session().get("responder-spi"),
        "unconfigured": gateway.run("dpkg --audit").stdout,
        "python": gateway.run("readlink /proc/$(systemctl show -P MainPID gossipsa)/exe").stdout.strip(),
        "charon": gateway.run("swanctl --version --daemon").stdout,
        "info": gateway.run("journalctl -q -o cat -u gossipsa PRIORITY=6").stdout,
        "warnings": gateway.run("journalctl -q -o cat -u gossipsa -p warning").stdout,
    }


def _purge(mesh: Mesh, gateway: Gateway) -> bool:
    """Return whether the HA port is still held afterwards."""
    mesh.type(gateway, f"{_APT} purge gossipsa")
    return bool(gateway.run("ss -Huan src 127.0.0.1:4510").stdout)


def main() -> None:
    parser = argparse.ArgumentParser()
    for option in ("--image", "--package", "--results"):
        parser.add_argument(option, type=Path, required=True)
    options = parser.parse_args()
    mesh = Mesh(UpgradablePair(), **vars(options))
    alpha, beta = mesh.gateways
    found: dict[str, Any] = {}
    try:
        mesh.connect_clients()
        found["session"] = mesh.clients[0].session()["responder-spi"]
        found["idle"] = _idle_log(mesh)
        for gateway in mesh.gateways:
            found[gateway.name] = _upgrade(mesh, gateway)
        found["held_with_guard"] = _purge(mesh, beta)
        mesh.type(alpha, "gossipsa ha-guard detach")
        found["held_without_guard"] = _purge(mesh, alpha)
    finally:
        (options.results / FINDINGS_FILE).write_text(json.dumps(found, indent=1))
        mesh.keep_logs()


if __name__ == "__main__":
    main()
