"""Takes what the judge needs from the capture of the clients' traffic, and from the gateways' events."""

import re
from collections import defaultdict
from collections.abc import Mapping, Sequence

from tests.lab.acceptance.chaos.aging import UNASKED
from tests.lab.acceptance.chaos.devices import Device, LibreswanDevice
from tests.lab.acceptance.chaos.record import Key, Played, Record
from tests.lab.acceptance.chaos.timers import CHILD_SA
from tests.lab.capture import Exchange, IkePacket, Packets, repeated_sequence_numbers

_SILENCE_S = 1.0
_RETRANSMISSION_S = 0.4
"""Copies of a request that follow sooner are its fragments, or probes of further paths."""


def note_events(record: Record, lines: Sequence[tuple[float, str]]) -> None:
    """The lines of all gateways' journals are in the order of their times."""
    names: dict[str, str] = {}
    for at_s, text in (each for each in lines if each[0] > record.steps[0].began_s):
        fields = dict(re.findall(r"\b(event|client)=(\S+)", text))
        if fields.get("event") in UNASKED:
            record.unasked.append((at_s, text))
        elif fields.get("event") in ("client-moved", "client-kept"):
            if found := re.search(r"identity (\w+)-mesh", text):
                names[fields["client"]] = found[1]
            if name := names.get(fields["client"]):
                record.moves_s.setdefault(name, []).append(at_s)


def note_packets(record: Record, packets: Packets, clients: Mapping[str, Device]) -> None:
    record.esp_packets = len(packets.esp)
    # For these keys, the judge limits the time instead.
    set_back = {int(spi, 16) for each in record.steps for spi in each.set_back}
    repeated = repeated_sequence_numbers(packets.esp)
    record.repeated_sequence_numbers = sum(spi not in set_back for spi, _ in repeated)
    senders = {address: name for name, each in clients.items() for address in each.public_addresses()}
    _note_renewals(record, packets, senders)
    _note_new_ports(record, packets, senders)
    last_s: dict[str, float] = {}
    sent = [*((each.wall_ns, each.source) for each in (*packets.esp, *packets.ike)), *packets.keepalives]
    for sent_s, name in sorted((wall_ns / 1e9, senders[each]) for wall_ns, each in sent if each in senders):
        if sent_s - last_s.get(name, sent_s) > _SILENCE_S:
            record.silences_s.setdefault(name, []).append((last_s[name], sent_s))
        last_s[name] = sent_s
    first_s: dict[tuple[str, int], float] = {}
    asked_s: dict[tuple[str, int], float] = {}
    for packet in (each for each in packets.ike if each.source in senders):
        name, sent_s = senders[packet.source], packet.wall_ns / 1e9
        if not packet.is_response:
            if sent_s > first_s.setdefault((packet.spi_i, packet.message_id), sent_s) + _RETRANSMISSION_S:
                record.retransmissions_s.setdefault(name, []).append(sent_s)
        elif packet.exchange == Exchange.CREATE_CHILD_SA and isinstance(clients[name], LibreswanDevice):
            record.libreswan_rekeys_s.setdefault(name, []).append(sent_s)
    for packet in (each for each in packets.ike if each.destination in senders and not each.is_response):
        sent_s = packet.wall_ns / 1e9
        if sent_s > asked_s.setdefault((packet.spi_i, packet.message_id), sent_s) + _RETRANSMISSION_S:
            record.gateway_retransmissions_s.setdefault(senders[packet.destination], []).append(sent_s)
    for action in filter(None, (each.meets for each in record.steps)):
        for name in action.failed:
            _note_failure(action, name, clients[name].public_addresses(), packets.ike)


def _note_renewals(record: Record, packets: Packets, clients: Mapping[str, str]) -> None:
    """`clients` has the name for each public address."""
    for packet in (each for each in packets.esp if each.destination in clients):
        spi, sent_s = f"{packet.spi:08x}", packet.wall_ns / 1e9
        key = record.keys.setdefault(spi, Key(clients[packet.destination], CHILD_SA, sent_s))
        key.first_s, key.used_s = min(key.first_s, sent_s), sent_s
    for message in (each for each in packets.ike if each.exchange == Exchange.IKE_SA_INIT):
        name = clients.get(message.source) or clients.get(message.destination)
        if name in record.timers and record.timers[name].reauth:
            record.handshakes_s.setdefault(name, []).append(message.wall_ns / 1e9)


def _note_new_ports(record: Record, packets: Packets, clients: Mapping[str, str]) -> None:
    """A NAT keepalive is not authentic, so no gateway takes a new port from it."""
    sent_s = defaultdict(list)
    for packet in (each for each in (*packets.esp, *packets.ike) if each.source in clients):
        sent_s[clients[packet.source]].append(packet.wall_ns / 1e9)
    for played in (each for each in record.steps if each.step.verb == "new-port"):
        for name in played.step.arguments:
            if later_s := [each for each in sent_s[name] if each > played.ended_s]:
                played.revealed_s[name] = min(later_s)


def _note_failure(action: Played, name: str, addresses: set[str], packets: Sequence[IkePacket]) -> None:
    seen = [
        each
        for each in packets
        if addresses & {each.source, each.destination}
        and action.began_s < each.wall_ns / 1e9 < action.ended_s
    ]
    action.responses_s[name] = [
        each.wall_ns / 1e9 for each in seen if each.is_response and each.destination in addresses
    ]
    handshake = [each for each in seen if each.exchange == Exchange.IKE_AUTH]
    if handshake and not handshake[-1].is_response:
        action.unfinished.append(name)
