"""`gossipsa setup` on three gateways that serve a client. Runs inside the lab's kernel, like `drill`.

The owner loses its precautions and gets them back. Then the third gateway is undone, and joins again.
"""

import argparse
import json
import re
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from gossipsa.daemon.health.summary import assess
from tests.lab.acceptance.drill import FINDINGS_FILE
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.matrix.layouts import Layout
from tests.lab.acceptance.matrix.mesh import Mesh
from tests.lab.acceptance.three_sites import SitesWithBird

_SETTINGS = "/etc/strongswan.d/gossipsa.conf"
_DROP_IN = "/etc/systemd/system/strongswan.service.d/zz-gossipsa.conf"
_CHARON = "$(systemctl show --value -p MainPID strongswan)"


class ThreeSites(Layout, SitesWithBird):
    users = SitesWithBird.users[:1]


class Precautions(Mesh):
    def play(self, found: dict) -> None:
        self.connect_clients()
        found["new"] = [_state(each) for each in self.gateways]
        found["inbound SPIs"] = [
            int(each["spi-out"], 16) for each in self.clients[0].session()["child-sas"].values()
        ]
        self._repeat(found)
        self._join_again(found)

    def _repeat(self, found: dict) -> None:
        owner, (client,) = self.gateways[0], self.clients
        self.type(
            owner, f"sed -i '/spi_m/d; /SPIs/d' {_SETTINGS} && rm {_DROP_IN} && systemctl daemon-reload"
        )
        self.type(owner, "systemctl restart strongswan")
        self.wait_ready()
        client.disconnect()
        self.connect_clients()
        found["without"] = self._judged(owner)
        found["repeat"] = self._operator.type(owner.name, "gossipsa setup --yes").stdout
        found["repeated"] = self._judged(owner)
        self.type(owner, "systemctl restart strongswan")
        self.wait_ready()
        found["restarted"] = self._judged(owner)

    def _judged(self, gateway: Gateway) -> dict:
        doctor = self._operator.type(gateway.name, "gossipsa doctor --all")
        # The verdict itself depends on whether the client is known to follow a redirect.
        stop = self._operator.type(gateway.name, "gossipsa status --safe-to-stop --json")
        return _state(gateway) | {
            "doctor": " ".join(doctor.stdout.split()),
            "doctor's status": doctor.returncode,
            "faults of a stop": json.loads(stop.stdout)["faults"],
            "session": self.clients[0].session()["initiator-spi"],
        }

    def _join_again(self, found: dict) -> None:
        *others, third = self.gateways
        self.type(third, "gossipsa setup --undo")
        found["undone"] = _state(third) | {"has drop-in": third.path(_DROP_IN).exists()}
        self.type(others[0], f"gossipsa setup --revoke {third.name}")
        self.type(others[0], "gossipsa setup --invite")
        reasons = set()
        with ThreadPoolExecutor() as pool:
            joined = pool.submit(
                self.type, third, "echo 'gossipsa-setup:...' | gossipsa setup --join --site fra1"
            )
            until_s = time.monotonic() + 10
            while time.monotonic() < until_s:
                reasons |= {
                    (it.severity, it.cause) for each in others for it in assess(self.report(each)).reasons
                }
                until_s = until_s if joined.done() else time.monotonic() + 10
                time.sleep(0.1)
            joined.result()
        found["reasons during the join"] = sorted(reasons)
        self.wait_ready()
        found["joined"] = [_state(each) for each in self.gateways]


def _state(gateway: Gateway) -> dict:
    settings = gateway.run(f"cat {_SETTINGS}").stdout
    return {
        "range": [int(each, 16) for each in re.findall(r"spi_m.. = (\S+)", settings)],
        "charon": gateway.run(f"echo {_CHARON}").stdout,
        "core": gateway.run(f"prlimit --pid {_CHARON} --core --noheadings -o HARD").stdout.strip(),
        "swap": gateway.run("systemctl show --value -p MemorySwapMax strongswan").stdout.strip(),
    }


def main() -> None:
    parser = argparse.ArgumentParser()
    for option in ("--image", "--package", "--results"):
        parser.add_argument(option, type=Path, required=True)
    options = parser.parse_args()
    mesh = Precautions(ThreeSites(), image=options.image, package=options.package, results=options.results)
    found: dict = {}
    try:
        mesh.play(found)
    finally:
        (options.results / FINDINGS_FILE).write_text(json.dumps(found, indent=1))
        mesh.keep_logs()


if __name__ == "__main__":
    main()
