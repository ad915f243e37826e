"""Upgrades a pair from the latest release to this checkout under a client's traffic, and rolls it back.

Runs in the lab's kernel. apt may unpack a package minutes before it restarts the daemon, so on alpha these
are two steps, and the daemon has to work in between without its files.
"""

import argparse
import json
import shutil
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from tests.lab.acceptance.chaos.layouts import SetUpPair
from tests.lab.acceptance.clients import User
from tests.lab.acceptance.credentials import for_swanctl
from tests.lab.acceptance.drill import FINDINGS_FILE
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.matrix.mesh import Mesh, wait_for_replies
from tests.lab.acceptance.one_lan import SERVICE_ADDRESS
from tests.lab.certificates import CertificateAuthority

NEW_PACKAGE = "new.package"
"""This checkout's package. It lies beside the release's, with which the pair is set up."""
_APT = "DEBIAN_FRONTEND=noninteractive apt-get -qy -o Dpkg::Use-Pty=0"
_AUTOREMOVE = f"{_APT} -o APT::AutoRemove::SuggestsImportant=false autoremove"
_EXAMPLES = "/usr/share/doc/gossipsa/examples"
_READY_S = 90
_QUESTIONS = ("status", "members", "clients", "addresses", "history", "metrics", "verify", "doctor")
_PROGRAMS = {
    "autoremove": f"apt-mark auto python3 && {_AUTOREMOVE}",
    "autoremove without gossipsa": f"{_AUTOREMOVE} --simulate gossipsa | grep '^Remv python3 '",
    "aws.py": f"python3 {_EXAMPLES}/addresses/aws.py --help",
    "hetzner.py": f"python3 {_EXAMPLES}/addresses/hetzner.py --help",
    "PYTHONPATH": f"PYTHONPATH=/usr/lib/gossipsa python3 {_EXAMPLES}/visit_counter.py",
    "gossipsa-python": f"timeout 10 gossipsa-python {_EXAMPLES}/visit_counter.py",
}


class Pair(SetUpPair):
    users = (User(name="laptop", server=SERVICE_ADDRESS, is_behind_nat=True),)

    def equip(self, gateway: Gateway, authority: CertificateAuthority) -> None:
        for_swanctl(gateway, authority, self.users)


def _observe(mesh: Mesh, action: Callable[[], object]) -> dict[str, Any]:
    """Return what the client has seen of an action, and what runs afterwards."""
    traffic = mesh.start_traffic()
    wait_for_replies(traffic, 5)
    action()
    wait_for_replies(traffic, 10)
    flows = traffic.stop().values()
    return {
        "lost": sum(flow["lost"] for flow in flows),
        "outage_s": max(flow["outage_s"] for flow in flows),
        "logins": mesh.clients[0].log().count("established between"),
        "owner": mesh.owner().name,
        "versions": {each.name: mesh.report(each).version for each in mesh.gateways if each.is_up},
    }


def _outcomes(gateway: Gateway, commands: dict[str, str]) -> dict[str, tuple[int, str]]:
    done = {name: gateway.run(command) for name, command in commands.items()}
    return {name: (each.returncode, (each.stdout + each.stderr)[-1500:]) for name, each in done.items()}


def _play(mesh: Mesh, old: str, found: dict[str, Any]) -> None:
    alpha, beta = mesh.gateways
    questions = {each: f"gossipsa {each}" for each in _QUESTIONS} | {"reload": "systemctl reload gossipsa"}

    def install(title: str, gateway: Gateway, command: str) -> None:
        found[title] = _observe(mesh, lambda: (mesh.type(gateway, command), mesh.wait_ready(_READY_S)))

    def cut_owner(title: str) -> None:
        owner = mesh.owner()
        found[title] = _observe(mesh, lambda: (owner.cut_power(), time.sleep(3)))
        mesh.boot(owner)
        mesh.wait_ready(_READY_S)

    mesh.connect_clients()
    install("upgrade of the standby", beta, f"{_APT} install ./new.deb")
    cut_owner("failover to the new version")
    install("unpacking of the new version", alpha, "dpkg --unpack new.deb")
    found["old directories"] = alpha.run("find /usr/lib/gossipsa/gossipsa -type d -name '_[a-z]*'").stdout
    found["old daemon"] = _outcomes(alpha, questions)
    cut_owner("failover to the old version")
    install("upgrade of the owner", alpha, "dpkg --configure gossipsa")
    found["programs"] = _outcomes(alpha, _PROGRAMS)
    install("rollback of the standby", beta, f"{_APT} --allow-downgrades install ./{old}")
    install("unpacking of the old version", alpha, f"dpkg --unpack {old}")
    found["new daemon"] = _outcomes(alpha, questions)
    install("rollback of the owner", alpha, "dpkg --configure gossipsa")
    found["left behind"] = alpha.run("find /usr/lib/gossipsa/python /usr/bin/gossipsa-python").stdout


def main() -> None:
    parser = argparse.ArgumentParser()
    for option in ("--image", "--package", "--results"):
        parser.add_argument(option, type=Path, required=True)
    options = parser.parse_args()
    mesh = Mesh(Pair(), **vars(options))
    for gateway in mesh.gateways:
        shutil.copy(options.package.with_name(NEW_PACKAGE), gateway.path("/root/new.deb"))
    found: dict[str, Any] = {}
    try:
        _play(mesh, options.package.name, found)
    finally:
        (options.results / FINDINGS_FILE).write_text(json.dumps(found, indent=1))
        mesh.keep_logs()


if __name__ == "__main__":
    main()
