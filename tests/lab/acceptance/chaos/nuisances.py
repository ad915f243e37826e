"""What is amiss, or only looks so, while no connected client is affected. Nothing may move or be repaired."""

import contextlib
import datetime
import itertools
import socket
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from ipaddress import ip_interface
from pathlib import Path
from typing import NamedTuple

from gossipsa.core.addresses.probes import Leg
from tests.lab.acceptance.chaos import accounts
from tests.lab.acceptance.chaos.corruption import send_dummy
from tests.lab.acceptance.chaos.lab import Lab
from tests.lab.acceptance.clients import SERVER_ID, User
from tests.lab.acceptance.deployment import INTERNET
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.matrix.mesh import comes_true
from tests.lab.acceptance.network import shell
from tests.lab.acceptance.traffic import Flow, Traffic
from tests.lab.certificates import CertificateAuthority
from tests.lab.namespaces import socket_in

_IKE = "-p udp -m multiport --dports 500,4500"
_UFW_LIMIT = (
    "-i lo -j ACCEPT",
    "-m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT",
    f"{_IKE} -m conntrack --ctstate NEW -m recent --set",
    f"{_IKE} -m conntrack --ctstate NEW -m recent --update --seconds 30 --hitcount 6 -j REJECT",
)
_BURST, _BURST_S = 60, 0.02
"""Three times as many probes as a gateway reads."""
_DUMMY_S = 3.0


@contextlib.contextmanager
def _input_rules(gateways: Sequence[Gateway], rules: Sequence[str]) -> Iterator[None]:
    def apply(option: str) -> None:
        for gateway, rule in itertools.product(gateways, rules):
            shell(f"iptables-legacy -w {option} INPUT {rule}", namespace=gateway.name)

    apply("-A")
    try:
        yield
    finally:
        apply("-D")


@contextlib.contextmanager
def _repeating(action: Callable[[], object], interval_s: float) -> Iterator[None]:
    stopping = threading.Event()

    def repeat() -> None:
        while not stopping.wait(interval_s):
            action()

    with ThreadPoolExecutor() as threads:
        repeating = threads.submit(repeat)
        try:
            yield
        finally:
            stopping.set()
        repeating.result()


@contextlib.contextmanager
def _false_probes(lab: Lab) -> Iterator[None]:
    def send() -> None:
        for _ in range(_BURST):
            link.sendto(bytes((Leg.PROBE, 0, 0)), (lab.layout.service_address, 4500))

    link = socket_in(INTERNET, lambda: socket.socket(type=socket.SOCK_DGRAM))
    with link, _repeating(send, _BURST_S):
        yield


def _dummy_packets(lab: Lab) -> AbstractContextManager[None]:
    def send() -> None:
        for each in lab.clients:
            if each.habit == "idle" and not (each.is_asleep or each.user.is_ipv6):
                send_dummy(each.name, each.user.server)

    return _repeating(send, _DUMMY_S)


@contextlib.contextmanager
def _loaded(gateways: Sequence[Gateway], files: Mapping[str, str]) -> Iterator[None]:
    """Have files in the gateways' swanctl directories for a while."""
    paths = {each.path(f"/etc/swanctl/{name}"): text for each in gateways for name, text in files.items()}
    before = {path: path.read_text() for path in paths if path.exists()}

    def load(texts: Mapping[Path, str]) -> None:
        for path in paths:
            path.write_text(texts[path]) if path in texts else path.unlink()
        for each in gateways:
            each.run("swanctl --load-all --clear --noprompt").check_returncode()

    load(paths)
    try:
        yield
    finally:
        load(before)


@contextlib.contextmanager
def _ikev1_peer(lab: Lab) -> Iterator[None]:
    """gossipsa does not protect this site, so its tunnel would not survive a move."""
    address = lab.layout.service_address
    user = User(
        name="elder",
        server=address,
        network=f"{lab.layout.entrances[0].sites}.99.0/24",
        ike="aes256-sha256-ecp384",
        esp="aes256-sha256",
        options="version = 1",
        child_options="remote_ts = 10.0.0.0/16",
        gateway_options="version = 1\nproposals = aes256-sha256-ecp384",
        gateway_child_options="esp_proposals = aes256-sha256",
    )
    secret = f"secrets {{\nike-elder {{\nid = elder\nsecret = {user.secret}\n}}\n}}\n"
    site, blocked = lab.visitor(user), f"-i eth0 -s {ip_interface(f'{address}/24').network} -d {address}"
    with _loaded(lab.gateways, {"conf.d/elder.conf": accounts.for_sites([user]) + secret}):
        if not site.connect():
            raise RuntimeError("the IKEv1 site cannot connect")
        traffic = Traffic([Flow(site.name, site.name, site.address, lab.layout.server)], interval_s=0.5)
        try:
            # In Quick Mode, the initiator has its SAs before the gateway does.
            connected_s = time.time()
            if not comes_true(lambda: not traffic.silent_since(connected_s), 5):
                raise RuntimeError("the IKEv1 site has no traffic")
            began_s = time.time()
            with _input_rules(lab.gateways, [f"{blocked} {_IKE} -j DROP"]):
                yield
        finally:
            traffic.stop()
            site.disconnect()
    if lost := [each for each in traffic.losses() if each.began_s > began_s]:
        raise RuntimeError(f"the IKEv1 site has lost packets after {lost[0].began_s - began_s:.1f} s: {lost}")


def _expired_crl(lab: Lab) -> AbstractContextManager[None]:
    strict = accounts.for_single_road_warriors(
        [User(name="strict", server="", has_certificate=True, gateway_options=" ")], ()
    ).replace("id = strict", "id = strict\nrevocation = strict")
    with tempfile.NamedTemporaryFile() as crl:
        lab.authority.revoke([], Path(crl.name), valid=-datetime.timedelta(minutes=1))
        return _loaded(lab.gateways, {"conf.d/strict.conf": strict, "x509crl/old.crl": crl.read().decode()})


def _other_issuer(lab: Lab) -> AbstractContextManager[None]:
    with tempfile.TemporaryDirectory() as name:
        swanctl, authority = Path(name), CertificateAuthority("Other CA")
        for each in ("x509", "x509ca", "private"):
            (swanctl / each).mkdir()
        authority.trust(swanctl)
        (swanctl / "x509ca/ca.pem").rename(swanctl / "x509ca/other.pem")
        authority.issue(swanctl, SERVER_ID)
        files = {str(each.relative_to(swanctl)): each.read_text() for each in swanctl.glob("*/*")}
    return _loaded(lab.others(lab.owner()), files)


class Nuisance(NamedTuple):
    begin: Callable[[Lab], AbstractContextManager[None]]
    report: str = ""
    """Words that a gateway's status must show. Without them, an alarm is false."""


NUISANCES = {
    "standby-firewall": Nuisance(
        lambda lab: _input_rules(lab.others(lab.owner()), [f"-i eth0 {_IKE} -j DROP"]), "probes"
    ),
    "rate-limit": Nuisance(lambda lab: _input_rules(lab.gateways, _UFW_LIMIT)),
    "false-probes": Nuisance(_false_probes),
    "dummy-packets": Nuisance(_dummy_packets),
    "ikev1-peer": Nuisance(_ikev1_peer, "probes"),
    "expired-crl": Nuisance(_expired_crl, "CRL"),
    "other-issuer": Nuisance(_other_issuer, "is issued by"),
}
