"""NAT before IPsec, and a second port that is forwarded to 4500. In each flow, only one end sends."""

import contextlib
import json
import socket
import time
from functools import partial

from tests.lab.namespaces import socket_in
from tests.lab.site_pair.echoes import MARKER
from tests.lab.site_pair.network import sh
from tests.lab.site_pair.pair import Pair
from tests.lab.site_pair.tunnels import OFFICE, SERVER, SERVICE, Tunnel, routed

_NAT = "iptables-legacy -t nat -A"
_PARTNER, _LAPTOP, _PORT = "172.20.1.1", "172.20.2.1", 7000
_TUNNELS = (
    Tunnel(
        "partner",
        1,
        [("198.18.0.0/24", "172.20.1.0/24")],
        setup=f"{_NAT} POSTROUTING -s {OFFICE} -d 172.20.1.0/24 -j SNAT --to 198.18.0.1 --random-fully; "
        f"{_NAT} POSTROUTING -s 192.0.2.0/24 -d 172.20.1.0/24 -j SNAT --to 198.18.0.2",
    ),
    Tunnel(
        "laptop",
        2,
        setup=f"{_NAT} PREROUTING -d {SERVICE} -p udp --dport 4501 -j DNAT --to-destination :4500",
        peer_ike="local_port = 4500; remote_port = 4501; encap = yes",
        # Like a NAT, it admits only packets from the port to which it has sent.
        peer_setup=f"ip address add {_LAPTOP} dev lo; "
        f"iptables-legacy -A INPUT -s {SERVICE} -p udp ! --sport 4501 -j DROP",
        flows=[],
    ),
    # This tunnel stays down. Its flows would not be replicated, which `doctor` must say.
    routed("cloud", 3, "vti", setup=f"{_NAT} POSTROUTING -o vti3 -j MASQUERADE", peer_child="", flows=[]),
)


def translated_flows(results):
    """Flows through NAT before IPsec, and through a forwarded port, survive planned moves and a power cut."""
    with Pair(results, _TUNNELS, every_s=0.02) as pair:
        pair.wait_for_traffic()
        pair.settle("a", {"partner": "yes", "laptop": "yes"})
        server, partner = _bound("server", SERVER), _bound("p1", _PARTNER)
        server.sendto(b"request", (_PARTNER, _PORT))
        streams = {
            "partner": (partner, partner.recvfrom(99)[1], server),
            "laptop": (server, (_LAPTOP, _PORT), _bound("p2", _LAPTOP)),
        }
        delivered, own_packets = {}, {}

        def play(title, action):
            pair.step(title, action, 3)
            delivered[title] = [name for name, each in streams.items() if _is_delivered(*each)]
            print(f"  delivered: {delivered[title]}", flush=True)

        def move(source, target):
            pair.settle(source, {"partner": "yes", "laptop": "yes"})
            print(*pair.cli(source, "addresses", "move", SERVICE, "--to", target))
            time.sleep(3)
            own_packets[f"{source} to {target}"] = [
                name for name in (source, target) if _is_own_packet_delivered(name, partner)
            ]

        def log_in_again():
            pair.stop_peer(_TUNNELS[0])
            pair.start_peer(_TUNNELS[0])
            pair.wait_for_traffic()

        def boot(title="boot of a"):
            pair.boot("a")
            pair.settle("b", {"partner": "yes", "laptop": "yes"})
            time.sleep(3)
            own_packets[title] = [name for name in "ab" if _is_own_packet_delivered(name, partner)]

        play("before", lambda: None)
        tables_of_standby = sh("b", "nft list tables").splitlines()
        findings = json.loads(pair.cli("a", "doctor", "--json")[1])["findings"]
        play("move", partial(move, "a", "b"))
        play("failback", partial(move, "b", "a"))
        pair.settle("a", {"partner": "yes", "laptop": "yes"})
        play("power cut", partial(pair.cut, "a"))
        play("boot", boot)
        pair.cut("a")
        # Its record now names b as its home. Packets may leak meanwhile, as at a plain gateway.
        log_in_again()
        pair.step("second boot", partial(boot, "second boot of a"), 0)
        return {
            "delivered": delivered,
            "own_packets": own_packets,
            "tables_of_standby": tables_of_standby,
            "steps": pair.steps,
            "firewall_findings": [each["cause"] for each in findings if each["check"] == "firewall"],
            "losses": [
                each
                for name in "ab"
                for each in pair.events(name)
                if each["event"].startswith("connections-")
            ],
        }


def _bound(namespace, address):
    bound = socket_in(namespace, partial(socket.socket, socket.AF_INET, socket.SOCK_DGRAM))
    bound.bind((address, _PORT))
    bound.settimeout(0.5)
    return bound


def _is_own_packet_delivered(gateway, partner):
    """The pair counts the packet if it leaves unencrypted."""
    with socket_in(gateway, partial(socket.socket, socket.AF_INET, socket.SOCK_DGRAM)) as sender:
        return _is_delivered(sender, (_PARTNER, _PORT), partner, suffix=MARKER + b"partner")


def _is_delivered(sender, target, receiver, suffix=b""):
    text = repr(time.monotonic()).encode() + suffix
    for _ in range(4):
        with contextlib.suppress(TimeoutError, PermissionError):
            sender.sendto(text, target)
            if receiver.recv(99) == text:
                return True
    return False
