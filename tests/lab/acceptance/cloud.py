"""Two cloud VMs behind 1:1 NAT, set up as popular installer scripts do it."""

import itertools
import socket
import threading
import time
from pathlib import Path

from tests.lab.acceptance import credentials
from tests.lab.acceptance.clients import User
from tests.lab.acceptance.deployment import ACCESS_ROUTER, UPLINK, Deployment, internet
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.images import STARTER
from tests.lab.acceptance.network import Node, Port, Switch, build, ip, shell
from tests.lab.certificates import CertificateAuthority
from tests.lab.clear_text import ClearPacket
from tests.lab.namespaces import socket_in

_PROVIDER = "provider"
_PRIVATE = {"north": "172.31.1.5", "south": "172.31.1.6", "floating": "172.31.1.100"}
_PUBLIC = {"north": "198.51.100.10", "south": "198.51.100.20", "floating": "198.51.100.100"}
_INTERFACE_IDS = {"eni-0aaa": "north", "eni-0bbb": "south"}
_LINKS = {name: Switch(name) for name in _INTERFACE_IDS.values()}
_TRANSIT, _WEB = Switch("transit"), Switch("web")
_ROUTER = "172.31.1.1"
_API_PORT = 8443

_AWS = f"""#!/bin/bash
# Stands in for the provider's command: hands its arguments to the lab, and waits for the answer.
exec 3<>/dev/tcp/{_ROUTER}/{_API_PORT} && echo "$*" >&3 && read -r answer <&3 && [ "$answer" = done ]
"""


def _vm(name: str) -> Node:
    return Node(name, [Port("eth0", f"{_PRIVATE[name]}/24", _LINKS[name])], [f"default via {_ROUTER}"])


def _phone(name: str, vm: str) -> User:
    return User(name=name, server=_PUBLIC[vm], later_server=_PUBLIC["floating"], is_behind_nat=True)


class CloudVms(Deployment):
    """Phones behind NAT move with the service address; laptops stay on a VM's address and are redirected."""

    page = "../examples/addresses/cloud"
    ike_daemon = STARTER
    gateways = tuple(map(_vm, _LINKS))
    users = (
        _phone("phone1", "north"),
        _phone("phone2", "south"),
        User(name="laptop1", server=_PUBLIC["north"]),
        User(name="laptop2", server=_PUBLIC["south"]),
    )
    newcomers = (User(name="new1", server=_PUBLIC["north"]), _phone("new2", "floating"))
    server = "203.0.113.80"
    api_delay_s = 0.5

    def build_network(self, scratch: Path) -> None:
        provider = Node(
            _PROVIDER,
            [
                Port("transit", "192.0.2.2/24", _TRANSIT),
                *(Port(name, f"{_ROUTER}/32", link) for name, link in _LINKS.items()),
            ],
            ["default via 192.0.2.1", *(f"{_PRIVATE[name]} dev {name}" for name in _LINKS)],
        )
        ports = [Port("transit", "192.0.2.1/24", _TRANSIT), Port("web", "203.0.113.1/24", _WEB)]
        build(
            [UPLINK, _TRANSIT, _WEB, *_LINKS.values()],
            routers=[ACCESS_ROUTER, internet(ports, ["198.51.100.0/24 via 192.0.2.2"]), provider],
            hosts=[Node("server", [Port("eth0", f"{self.server}/24", _WEB)], ["default via 203.0.113.1"])],
        )
        translations = "\n".join(
            f"-A PREROUTING -d {_PUBLIC[name]} -j DNAT --to {private}\n"
            f"-A POSTROUTING -s {private} -o transit -j SNAT --to {_PUBLIC[name]}\n"
            f"-A POSTROUTING -s {private} -m conntrack --ctstate DNAT -j SNAT --to {_PUBLIC[name]}"
            for name, private in _PRIVATE.items()
        )
        # The provider answers all ARP requests, and drops packets from addresses that a VM does not have.
        shell(
            f"""cd /proc/sys/net/ipv4
            echo 1 > conf/all/proxy_arp; echo 1 > conf/all/rp_filter
            echo 0 > neigh/north/proxy_delay; echo 0 > neigh/south/proxy_delay
            printf '*nat\\n%s\\nCOMMIT\\n' '{translations}' | iptables-legacy-restore""",
            namespace=_PROVIDER,
        )
        listener = socket_in(_PROVIDER, lambda: socket.create_server((_ROUTER, _API_PORT)))
        threading.Thread(target=self._serve_api, args=(listener,), daemon=True).start()

    def equip(self, gateway: Gateway, authority: CertificateAuthority) -> None:
        credentials.for_ipsec_conf(gateway, authority, [*self.users, *self.newcomers])
        for name, line in (
            ("passwd", "vpn:x:990:990::/nonexistent:/usr/sbin/nologin"),
            ("group", "vpn:x:990:"),
        ):
            with gateway.path(f"/etc/{name}").open("a") as file:
                print(line, file=file)
        gateway.write(
            "/etc/sysctl.d/installer.conf", "net.ipv4.conf.all.rp_filter = 1\nnet.ipv4.ip_no_pmtu_disc = 1\n"
        )
        gateway.write("/usr/local/bin/aws", _AWS)
        gateway.path("/usr/local/bin/aws").chmod(0o755)

    def is_expected(self, packet: ClearPacket) -> bool:
        """Masqueraded traffic to the internet, and calls of the API. Neither shows a client's virtual IP."""
        ends = {packet.source, packet.destination}
        return bool(ends & {self.server, _ROUTER}) and bool(ends & {*_PRIVATE.values(), *_PUBLIC.values()})

    def _serve_api(self, listener: socket.socket) -> None:
        while True:
            connection, _ = listener.accept()
            with connection, connection.makefile() as request:
                words = request.readline().split()
                options = dict(itertools.pairwise(words))
                if words[:2] == ["ec2", "assign-private-ip-addresses"] and "--allow-reassignment" in words:
                    time.sleep(self.api_delay_s)
                    vm = _INTERFACE_IDS[options["--network-interface-id"]]
                    address = options["--private-ip-addresses"]
                    ip(_PROVIDER, f"route replace {address} via {_PRIVATE[vm]} dev {vm}")
                    connection.sendall(b"done\n")
