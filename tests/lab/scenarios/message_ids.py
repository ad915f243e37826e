"""A strongSwan client falls behind its gateway's message IDs, and then gets ahead of them."""

import os
import socket
import struct
import time
from contextlib import suppress
from pathlib import Path
from typing import Any

from gossipsa.backends.strongswan.exporting.client_table import ClientTable
from gossipsa.backends.strongswan.ha import ha_codec
from gossipsa.backends.strongswan.ha.ha_attributes import wire_formats_of_version
from gossipsa.ikev2.message import Message, seal_message
from gossipsa.ikev2.registry import ExchangeType
from gossipsa.ikev2.sa_keys import ike_keys_of
from gossipsa.ipsec.security_association import IkeSa
from tests.lab import topology
from tests.lab.client_kind import ClientKind
from tests.lab.gossipsa_node import HA_PORT
from tests.lab.laboratory import Laboratory
from tests.lab.namespaces import socket_in
from tests.lab.strongswan import Charon
from tests.lab.waiting import wait_until

_LOST = 5
_FOREIGN_IDS = 20
_TIMEOUT_S = 90.0
_AHEAD_S = 150.0
"""gossipsa leaves charon's request alone until its last transmission, at 90 s. charon gives up at 165 s."""


def message_ids(results: Path) -> dict[str, Any]:
    """Five charons die over a lost request each. Later, another host uses the client's next IDs."""
    with Laboratory(results, clients=1, bystanders=0) as lab:
        lab.start_gateways()
        lab.start_gossipsa()
        charon, node = lab.gateways["a"], lab.nodes["a"]
        with _raw_udp("a") as tap:
            lab.connect_clients()
            ike_sa = _overheard(tap, charon)
        lab.wait_replicated(copies=2)
        before = lab.client_statuses()

        _blackhole("add")
        for restores in range(_LOST):
            _rekey(charon)
            time.sleep(1)
            charon.kill()
            charon.start()
            charon.wait_ready()
            wait_until(
                lambda restores=restores: node.count_logged("client-restored") > restores,
                timeout_s=_TIMEOUT_S,
                what="the restore",
            )
        _blackhole("delete")
        pings = lab.ping_clients(interval_ms=200)
        _rekey(charon)
        behind = lab.wait_rekeyed(before, timeout_s=_TIMEOUT_S)

        # charon keeps a replaced CHILD_SA for 5 s.
        time.sleep(7)
        before = lab.client_statuses()
        _use_ids(ike_sa)
        _rekey(charon)
        unrepaired = lab.wait_rekeyed(before, timeout_s=3)
        ahead = lab.wait_rekeyed(before, timeout_s=_AHEAD_S)
        receiving = lab.wait_until_receiving(list(before), timeout_s=10)
        pings.stop()
        return {
            "clients": list(before),
            "rekeyed": {"behind": behind, "unrepaired": unrepaired, "ahead": ahead},
            "receiving": receiving,
            "first_ike_sa": ike_sa.spis.initiator.hex(),
            "last_ike_sas": [
                sa["initiator-spi"] for each in (charon, lab.client_host) for _, sa in each.sas()
            ],
        }


def undelivered_ike_sa(results: Path) -> dict[str, Any]:
    """The response to a client's IKE_SA rekey is lost: before charon dies, and then before a power cut."""
    return _lose_ike_rekeys(results, service="lan")


def undelivered_ike_sa_at_own_address(results: Path) -> dict[str, Any]:
    """The response to a client's IKE_SA rekey is lost before charon dies, without a service address."""
    return _lose_ike_rekeys(results, service=None)


def _lose_ike_rekeys(results: Path, *, service: str | None) -> dict[str, Any]:
    with Laboratory(results, clients=1, bystanders=0, kind=ClientKind(service=service)) as lab:
        lab.start_gateways()
        lab.start_gossipsa()
        lab.connect_clients()
        client = lab.client_host
        pings = lab.ping_clients(interval_ms=200)

        def ike_sas(daemon: Charon) -> set[tuple[str, str]]:
            return {(sa["initiator-spi"], sa["responder-spi"]) for _, sa in daemon.sas()}

        def restart(name: str) -> None:
            lab.gateways[name].kill()
            lab.gateways[name].start()
            lab.gateways[name].wait_ready()

        outcomes = []
        for fault in (restart, lab.power_cut) if service else (restart,):
            ((owner, charon),) = (each for each in lab.gateways.items() if each[1].sas())
            # Raises the gateway's message ID, and ties the CHILD_SA to the current IKE_SA.
            _rekey(charon)
            time.sleep(7)
            lab.wait_replicated(copies=2)
            old = ike_sas(client)
            _blackhole("add")
            with client.vici() as vici:
                vici.request("rekey", {"ike-id": client.sas()[0][1]["uniqueid"]})
            time.sleep(1)
            (lost,) = ike_sas(charon) - old
            fault(owner)
            _blackhole("delete")
            wait_until(lambda old=old: not old & ike_sas(client), timeout_s=_TIMEOUT_S, what="the rekey")
            (new,) = ike_sas(client)
            receiving = lab.wait_until_receiving(list(lab.client_statuses()), timeout_s=10)
            outcomes.append(
                {"has_new_response": new[0] == lost[0] and new != lost, "receiving": len(receiving)}
            )
        pings.stop()
        return {"outcomes": outcomes}


def _blackhole(action: str) -> None:
    topology.in_namespace(topology.ROUTER, ["ip", "route", action, "blackhole", topology.CLIENT.address])


def _raw_udp(namespace: str) -> socket.socket:
    return socket_in(namespace, lambda: socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_UDP))


def _overheard(tap: socket.socket, charon: Charon) -> IkeSa:
    """The only client's IKE_SA with its keys, from the HA messages that `tap` has received."""
    with charon.vici() as vici:
        formats = wire_formats_of_version(vici.request("version")["version"])
    table = ClientTable()
    with suppress(BlockingIOError):
        while packet := tap.recv(65535, socket.MSG_DONTWAIT):
            if int.from_bytes(packet[22:24]) == HA_PORT:
                table.handle(ha_codec.decode(packet[28:], ha_codec.format_of(packet[28:], formats)), now_ns=0)
    (client,) = table.clients()
    return table.state(client).ike_sa


def _use_ids(ike_sa: IkeSa) -> None:
    """Send liveness checks from gateway b, as a stale owner would."""
    keys = ike_keys_of(ike_sa)
    with _raw_udp("b") as raw:
        for message_id in range(_FOREIGN_IDS):
            request = Message(
                spi_i=ike_sa.spis.initiator,
                spi_r=ike_sa.spis.responder,
                exchange=ExchangeType.INFORMATIONAL,
                is_initiator=False,
                is_response=False,
                message_id=message_id,
                payloads=(),
            )
            data = seal_message(request, keys, iv=os.urandom(keys.suite.iv_bytes))
            header = struct.pack("!4HI", 4500, 4500, len(data) + 12, 0, 0)
            raw.sendto(header + data, (str(ike_sa.remote.address), 0))
            time.sleep(0.1)


def _rekey(charon: Charon) -> None:
    ((_, sa),) = charon.sas()
    with charon.vici() as vici:
        for child in sa["child-sas"].values():
            vici.request("rekey", {"child-id": child["uniqueid"]})
