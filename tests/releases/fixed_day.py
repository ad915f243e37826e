"""Gives a pair of daemons of any release the same clients and the same drain, and collects their output."""

import base64
import json
import os
import sys
from ipaddress import IPv4Address, IPv6Address
from pathlib import Path
from random import Random

import trio
from msgspec.structs import replace

from gossipsa.cli.demo.client_states import invent_client
from gossipsa.cli.demo.mesh_files import LoopbackAddresses, write_mesh
from gossipsa.cli.demo.service_address import PathTestedClient, add_service_address
from gossipsa.cli.demo.traffic import ClientSockets, exchange_packets
from gossipsa.identifiers import Endpoint
from gossipsa.ipsec.security_association import Identity
from gossipsa.wire.codec import encode
from tests.daemon.test_three_gateways import until
from tests.releases.gateway_process import WITHIN_S, Gateway

_PATIENT = "[swim]\nsuspicion_min_ms = 3000\nsuspicion_max_ms = 4000\nlate_ack_ms = 4000\n"
"""A busy machine must not add a failure."""
_COMMANDS = ("status", "members", "clients", "addresses", "explain laptop", "metrics", "history")
_EVENTS = "events --last 1000"
_PREDICTING = ("rehearse", "status --safe-to-stop")
_ANYWHERE = Endpoint(IPv4Address("127.0.0.1"), 4500)
_IPV4, _FQDN, _EMAIL, _IPV6, _DN, _KEY_ID = 1, 2, 3, 5, 9, 11
_COMMON_OIDS = (
    *("550406", "550408", "550407", "55040a", "55040b", "55040c", "550404", "55042a", "550405", "550403"),
    *("2a864886f70d010901", "0992268993f22c640101", "0992268993f22c640119"),
)
_RARE_OIDS = (
    *("550409", "55040d", "550410", "550411", "550429", "55042b", "55042d", "55042e", "550436", "550441"),
    *("550448", "550461", "2a864886f70d010908", "6086480186f842030103", "028206010a0714"),
)


def _der(tag, content):
    length = bytes((len(content),)) if len(content) < 128 else b"\x82" + len(content).to_bytes(2)
    return bytes((tag,)) + length + content


def _name(oids, value, tag=0x0C):
    parts = (_der(0x31, _der(0x30, _der(6, bytes.fromhex(oid)) + _der(tag, value))) for oid in oids)
    return Identity(type=_DN, data=_der(0x30, b"".join(parts)))


IDENTITIES = (
    Identity(type=_FQDN, data=b"laptop.Example.org"),
    Identity(type=_EMAIL, data="jürgen@example.org".encode()),
    Identity(type=_FQDN, data=b"not\xffutf-8"),
    Identity(type=_EMAIL, data=b'a "quoted"\tname\x1b'),
    Identity(type=_IPV4, data=IPv4Address("198.51.100.7").packed),
    Identity(type=_IPV6, data=IPv6Address("2001:db8::7").packed),
    Identity(type=_KEY_ID, data=b"branch-7"),
    Identity(type=_KEY_ID, data=b"\x00\x01\xfe"),
    Identity(type=201, data=b"private"),
    Identity(type=_DN, data=b"\x30\x05no"),
    _name(_COMMON_OIDS, b"x"),
    _name(_RARE_OIDS, b"y"),
    _name(["2a864886f70d010902"], b"branch7"),
    _name(["2b06010401ce0f01"], b"unknown"),
    _name(["550403"], "Büro, 2".encode("utf-16-be"), tag=0x1E),
    None,
)


async def play(source: Path, directory: Path, *, log_level="info", once_started=None) -> dict:
    """Return the JSON of each command and request, before and after the drain, as if on 127.0.0.0/16."""
    addresses = LoopbackAddresses(os.urandom)
    files = write_mesh(directory, count=2, addresses=addresses, draw=Random("gateways").randbytes)
    entries = [files[0].ike, add_service_address(files, addresses)]
    for each in files:
        text = each.configuration.read_text().replace("[log]", f'[log]\nlevel = "{log_level}"')
        each.configuration.write_text(text + _PATIENT)
    owner, standby = mesh = [Gateway(each) for each in files]
    seen = {}
    try:
        for gateway in mesh:
            await gateway.start(source)
        for gateway in mesh:
            await gateway.until_it_sees(1)
            if once_started:
                once_started(gateway.files)
        await _until(owner, lambda status: any(each["state"] == "held" for each in status["addresses"]))
        with ClientSockets() as sockets:
            async with trio.open_nursery() as nursery:
                clients = []
                for index in range(len(IDENTITIES)):
                    source_of_client = await sockets.open(addresses.client(index))
                    clients.append(
                        await _connect(owner, index, source_of_client, entries[index % len(entries)])
                    )
                nursery.start_soon(exchange_packets, clients, sockets.sockets, 0.2)
                await _until(owner, _serves_all)
                seen["owner"] = await _outputs(owner, source, *_COMMANDS, *_PREDICTING)
                seen["standby"] = await _outputs(standby, source, *_COMMANDS)
                await owner.ask({"op": "drain"})
                await _until(owner, _is_drained)
                await _until(standby, _serves_all)
                for gateway in mesh:
                    await _until(gateway, _knows_the_outcome)
                seen["drained"] = await _outputs(owner, source, *_COMMANDS)
                seen["new owner"] = await _outputs(standby, source, *_COMMANDS)
                nursery.cancel_scope.cancel()
    finally:
        for gateway in mesh:
            gateway.kill()
    network = str(addresses.gateway(0)).rsplit(".", 2)[0]
    return json.loads(json.dumps(seen).replace(f"{network}.", "127.0.").replace(str(directory), ""))


def client_of(index, source=_ANYWHERE, entry=_ANYWHERE):
    """Return a client's ID and state. Its keys depend only on the index."""
    name, state = invent_client(index=index, client=source, gateway=entry, draw=Random(index).randbytes)
    return name, replace(state, ike_sas=(replace(state.ike_sa, remote_identity=IDENTITIES[index]),))


async def _connect(gateway, index, source, entry):
    name, state = client_of(index, source, entry)
    encoded = base64.b64encode(encode(state)).decode()
    await gateway.ask({"op": "offer", "client": name.hex(), "state": encoded})
    return PathTestedClient(client=name, state=state)


def _is_drained(status):
    return status["counts"].get("drained") and all(it["role"] == "replica" for it in status["clients"])


def _knows_the_outcome(status):
    """The gateways exchange their accounts of a move some time after it."""
    return "last_move" not in status or (status["last_move"] or {}).get("moved") == len(IDENTITIES)


def _has_rehearsed(status):
    """The prediction in the status is renewed only from time to time."""
    owned = sum(each["role"] == "owner" for each in status["clients"])
    return (status.get("rehearsal") or {"clients": owned})["clients"] == owned


def _has_copies(status):
    return status["copies"] == {"1": len(IDENTITIES)}


def _serves_all(status):
    is_settled = status["settled"] and not status.get("unconfirmed")
    return is_settled and _has_copies(status) and all(it["acknowledged"] == 1 for it in status["clients"])


async def _until(gateway, condition):
    async def holds():
        status = await gateway.ask({"op": "status"})
        return condition(status) and _has_rehearsed(status)

    await until(holds, within_s=WITHIN_S)


async def _outputs(gateway, source, *commands):
    script = [sys.executable, "-P", Path(__file__).with_name("printed.py"), gateway.files.configuration]
    done = await trio.run_process(
        [*script, _EVENTS, *commands], cwd=source, capture_stdout=True, capture_stderr=True
    )
    return json.loads(done.stdout) | {
        "status request": await gateway.ask({"op": "status"}),
        "metrics request": (await gateway.ask({"op": "metrics"}))["text"],
        "events file": [json.loads(line) for line in gateway.files.events.read_text().splitlines()],
    }
