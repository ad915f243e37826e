"""Measures faults on the pair on one LAN, with gossipsa or with keepalived. Runs inside the lab's kernel.

Without gossipsa, keepalived moves the addresses and clients reconnect. Both are tuned for a short outage.
"""

import argparse
import dataclasses
import json
import time
from pathlib import Path

from tests.lab.acceptance.clients import LabClient, User
from tests.lab.acceptance.manual import Edit
from tests.lab.acceptance.matrix.faults import CELLS, Cell
from tests.lab.acceptance.matrix.layouts import Layout
from tests.lab.acceptance.matrix.mesh import PING_INTERVAL_S, Mesh, wait_for_replies
from tests.lab.acceptance.one_lan import SERVICE_ADDRESS, OneLan
from tests.lab.acceptance.traffic import ANY_SOURCE, Flow, Traffic
from tests.lab.vrrp_pair import replace_in

_PATIENCE_S, _AFTER_REPAIR_S = 60.0, 2.0
ADVERTISEMENT_S, DPD_DELAY_S = 0.1, 2
_TRIES, _BASE = 3, 1.4
_RETRANSMISSION = f"retransmit_tries = {_TRIES}\nretransmit_timeout = 1\nretransmit_base = {_BASE}"
GIVES_UP_S = sum(_BASE**attempt for attempt in range(_TRIES + 1))
"""How long a client waits for the response to a request."""
_STOP_ORDER = "[Unit]\nBefore=strongswan.service\n"
"""In a shutdown, charon stops first. It still has the address, so its DELETEs make the clients reconnect."""
_INSTANCE = "vrrp_instance vpn {\n"
_TUNED = """global_defs {
    script_user root
    vrrp_version 3
    vrrp_priority -10
}
vrrp_script charon {
    script "/bin/grep -q :01F4 /proc/net/udp"
    interval 1
    timeout 5
}
vrrp_instance vpn {
    state BACKUP
    nopreempt
    advert_int INTERVAL
    track_interface {
        eth1
    }
    track_script {
        charon
    }
""".replace("INTERVAL", str(ADVERTISEMENT_S))
"""01F4 is charon's port 500."""


class Pair(Layout, OneLan):
    service_address = SERVICE_ADDRESS
    users = (
        User(name="laptop", server=SERVICE_ADDRESS, is_behind_nat=True),
        User(name="tablet", server=SERVICE_ADDRESS, is_behind_nat=True, has_mobike=False),
        User(name="refuser", server=SERVICE_ADDRESS, is_behind_nat=True, esp="aes256gcm16-modp3072"),
    )


class ReconnectingClient(LabClient):
    """Notices a dead gateway within seconds instead of minutes, and then reconnects."""

    def __init__(self, user: User, number: int, *, scratch: Path, ca_certificates: Path) -> None:
        tuned = dataclasses.replace(user, dpd_delay_s=DPD_DELAY_S, settings=_RETRANSMISSION)
        super().__init__(tuned, number, scratch=scratch, ca_certificates=ca_certificates)
        replace_in(
            self.charon.swanctl_directory / "swanctl.conf",
            {"vpn {": "vpn {\nkeyingtries = 0", "net {": "net {\ndpd_action = restart\nclose_action = start"},
        )


class KeepalivedPair(Mesh):
    client_type = ReconnectingClient

    def start_traffic(self) -> Traffic:
        """Only clients ping, because one that reconnects can get another virtual IP."""
        flows = [
            Flow(f"{each.name} > server", each.name, ANY_SOURCE, self.layout.server) for each in self.clients
        ]
        return Traffic(flows, interval_s=PING_INTERVAL_S)

    def is_ready(self) -> bool:
        return len(self.holders()) == 1

    def _set_up(self) -> None:
        self._page["Starting point"] += [
            Edit(each.name, "/etc/keepalived/keepalived.conf", ((_INSTANCE, _TUNED),))
            for each in self.gateways
        ]
        for gateway in self.gateways:
            gateway.write("/etc/systemd/system/keepalived.service.d/order.conf", _STOP_ORDER)
        self._start_without_gossipsa()


PAIRS = {"keepalived": KeepalivedPair, "gossipsa": Mesh}


def _measure(mesh: Mesh, cell: Cell) -> tuple[str, str]:
    """Return the longest outage, and how many clients have lost their sessions."""

    def sessions() -> set[str | None]:
        return {each.session().get("initiator-spi") for each in mesh.clients}

    mesh.connect_clients()
    before, traffic = sessions(), mesh.start_traffic()
    if silent := wait_for_replies(traffic, 3):
        raise RuntimeError(f"no traffic before the fault: {silent}")
    for _ in cell.fault.injection(mesh, cell.victim(mesh)):
        time.sleep(cell.fault.lasts_s)
        silent += wait_for_replies(traffic, _PATIENCE_S)
    mesh.wait_ready(2 * _PATIENCE_S)
    time.sleep(_AFTER_REPAIR_S)
    silent += wait_for_replies(traffic, _PATIENCE_S)
    traffic.stop()
    outage_s = max((each.outage_s for each in traffic.losses()), default=0.0)
    return "no failover" if silent else f"{outage_s:.1f}", str(len(before - sessions()))


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("pair", choices=PAIRS)
    parser.add_argument("cells", nargs="+", choices=CELLS)
    for option in ("--image", "--package", "--results"):
        parser.add_argument(option, type=Path, required=True)
    options = parser.parse_args()
    mesh = PAIRS[options.pair](Pair(), image=options.image, package=options.package, results=options.results)
    try:
        for name in options.cells:
            (options.results / f"{name}.json").write_text(json.dumps(_measure(mesh, CELLS[name])))
    finally:
        mesh.keep_logs()


if __name__ == "__main__":
    main()
