"""Boots one pair, causes the faults, and tells what happens. Runs inside the lab's kernel."""

import argparse
import time
from collections.abc import Callable
from pathlib import Path

import msgspec

from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.matrix.mesh import Mesh
from tests.lab.acceptance.one_lan import SERVICE_ADDRESS
from tests.showcase.findings import FINDINGS_FILE, Findings
from tests.showcase.measurement import Measurement
from tests.showcase.pairs import PAIRS, Lan
from tests.showcase.report import describe

STORY_PREFIX = "story: "
"""Marks the lines of the transcript that the user sees."""
_READY_S, _DOWN_S = 120, 3
_FAULTS: dict[str, tuple[str, Callable[[Gateway], None]]] = {
    "Power cut": ("loses power", Gateway.cut_power),
    "Reboot": ("runs `systemctl reboot`", lambda gateway: gateway.shut_down("reboot")),
}


def _tell(text: str) -> None:
    print(f"{STORY_PREFIX}{text}", flush=True)


def _play(mesh: Mesh) -> Findings:
    mesh.connect_clients()
    names = ", ".join(each.name for each in mesh.clients)
    _tell(f"Clients behind NAT have connected to {SERVICE_ADDRESS}: {names}.")
    measurement, findings = Measurement(mesh), {}
    for fault, (action, cause) in _FAULTS.items():
        owner = mesh.owner()
        measurement.begin()
        _tell(f"{fault}: all clients are downloading through {owner.name}, which now {action}.")
        cause(owner)
        if silent := measurement.wait_for_traffic():
            _tell(f"  No traffic for {', '.join(silent)}. {owner.name} boots.")
        else:
            _tell(f"  {mesh.owner().name} serves the clients. {owner.name} boots.")
        # A boot takes the processor that all hosts share, so let the failover finish first.
        time.sleep(_DOWN_S)
        mesh.boot(owner)
        mesh.wait_ready(_READY_S)
        findings[fault] = measurement.end()
        for each in findings[fault]:
            _tell(f"  {each.client}: {describe(each)}.")
    return findings


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("pair", choices=PAIRS)
    for option in ("--image", "--package", "--results"):
        parser.add_argument(option, type=Path, required=True)
    options = parser.parse_args()
    _tell(f"Booting {' and '.join(each.name for each in Lan.gateways)}, with Debian's stock strongSwan.")
    mesh = PAIRS[options.pair](Lan(), image=options.image, package=options.package, results=options.results)
    try:
        (options.results / FINDINGS_FILE).write_bytes(msgspec.json.encode(_play(mesh)))
    finally:
        mesh.keep_logs()


if __name__ == "__main__":
    main()
