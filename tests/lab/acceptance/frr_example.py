"""Runs the FRR example for service addresses against a BIRD router, inside the lab's kernel:

    python -m tests.lab.acceptance.frr_example IMAGE RESULT_FILE

The gateway takes an address, gives it up, and takes it again. The result is what the router sees each time.
"""

import json
import os
import re
import subprocess
import sys
from functools import partial
from ipaddress import ip_address
from pathlib import Path

import trio

from gossipsa.backends.addresses.host import HostAddresses
from gossipsa.backends.addresses.route import RouteBackend
from gossipsa.identifiers import BOOT_ID_BYTES, BootId, Epoch
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.network import Node, Port, Switch, build
from tests.lab.kernel import SCRATCH_ENVIRONMENT_NAME
from tests.lab.namespaces import socket_in
from tests.lab.waiting import wait_until

_EXAMPLE = Path(__file__).parents[3] / "examples/addresses/frr.conf"
_ADDRESS = ip_address("198.51.100.1")
_LINK = Switch("outer")
_ROUTER = """
router id 192.0.2.1;
protocol device { }
protocol bgp {
    local 192.0.2.1 as 65000; neighbor 192.0.2.10 as 65001; connect delay time 1; connect retry time 1;
    ipv4 { import all; export none; };
}
"""


def main(image: str, result: str) -> None:
    scratch = Path(os.environ[SCRATCH_ENVIRONMENT_NAME])
    build([_LINK], routers=[Node("router", [Port("eth0", "192.0.2.1/24", _LINK)])])
    (scratch / "bird.conf").write_text(_ROUTER)
    control = ["-s", str(scratch / "bird.ctl")]
    subprocess.run(
        ["ip", "netns", "exec", "router", "bird", "-c", scratch / "bird.conf", *control], check=True
    )
    gateway = Gateway(
        Node("gateway", [Port("eth0", "192.0.2.10/24", _LINK)]), layers=[Path(image)], scratch=scratch
    )
    gateway.write("/etc/frr/frr.conf", _EXAMPLE.read_text())
    gateway.write(
        "/etc/frr/daemons", gateway.path("/etc/frr/daemons").read_text().replace("bgpd=no", "bgpd=yes")
    )
    gateway.enable("frr")
    gateway.power_on()
    gateway.wait_booted()

    def seen() -> dict[str, str]:
        shown = subprocess.check_output(["birdc", *control, "show", "route", "all"], text=True)
        routes = {"routes": " ".join(re.findall(r"^\d\S+", shown, re.MULTILINE))}
        return routes | dict(re.findall(r"BGP\.(next_hop|med): (\S+)", shown))

    async def move(counter: int | None) -> None:
        backend = RouteBackend(HostAddresses(), interface="", protocol=118, table=254)
        if counter is None:
            await backend.leave(_ADDRESS)
        else:
            await backend.take(_ADDRESS, Epoch(counter, BootId(bytes(BOOT_ID_BYTES))))

    def has_route(wanted: bool) -> bool:
        return bool(seen()["routes"]) == wanted

    views = []
    for counter in (1, None, 3):
        socket_in("gateway", partial(trio.run, move, counter))
        wait_until(partial(has_route, counter is not None), timeout_s=30, what="BGP", interval_s=0.5)
        views.append(seen())
    Path(result).write_text(json.dumps(views))


if __name__ == "__main__":
    main(*sys.argv[1:])
