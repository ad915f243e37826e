"""Generates docs/internals/protocol-vectors.md with gossipsa's code: `python -m tests.observer.vectors`."""

import re
import textwrap
from ipaddress import IPv4Address
from pathlib import Path

import msgspec

from gossipsa.core.failover.state.redirect import Redirect
from gossipsa.core.model.failover_messages import (
    AnswerClaims,
    CeilingClaim,
    Claim,
    ClaimAnswer,
    ClaimVerdict,
    ClientClaim,
)
from gossipsa.core.model.record import ClientRecord, KeyNumbers
from gossipsa.core.model.replication_messages import LaneGrant, PutRecords, RecordCopy
from gossipsa.core.model.settings import TakeoverSettings
from gossipsa.identifiers import Endpoint, Epoch, GatewayInstance, Secret
from gossipsa.ikev2.message import Message, seal_message
from gossipsa.ikev2.nat_detection import nat_detection_between
from gossipsa.ikev2.notify import cookie2
from gossipsa.ikev2.registry import ExchangeType
from gossipsa.ikev2.sa_keys import child_keys_of, ike_keys_of
from gossipsa.ipsec.esp import EspCipher
from gossipsa.ipsec.lanes import SHARED_FIRST, LaneBook
from gossipsa.ipsec.security_association import ChildSa, ClientState, Identity, IkeSa, IkeSpis, IpsecMode
from gossipsa.ipsec.traffic_selector import TrafficSelector
from gossipsa.wire.codec import encode

PAGE = Path(__file__).parents[2] / "docs" / "internals" / "protocol-vectors.md"
A, B, C = (GatewayInstance(name, bytes.fromhex(name * 32)) for name in "abc")
CLIENT = Endpoint(IPv4Address("203.0.113.7"), 4500)
AT_A, AT_B = (Endpoint(IPv4Address(f"192.0.2.{host}"), 4500) for host in (1, 2))
LANES = 0xFF << 48

_TEXT = """# Test vectors for a takeover

These vectors belong to the [mesh protocol](protocol.md). They follow one client from its record to the first
packet from its new owner. All values are hexadecimal. A test checks them against gossipsa and against the
[observer](../../examples/observer), and `python -m tests.observer.vectors` generates this page.

The gateways are named `a`, `b` and `c`. Their instance IDs are 16 bytes of `aa`, `bb` and `cc`. Mesh messages
are shown before encryption; [a recorded conversation](protocol-conversation.md) has vectors for that.

## A record

`a` owns a client at 203.0.113.7:4500, which is behind a NAT. It sends `b` the record with epoch counter 1 and
sequence 5, and grants `b` the lanes 48 to 55. The replicas are `b` and `c`. The next message ID is 3.

The record has two IKE_SAs, both with AES-GCM-256. The first uses PRF_HMAC_SHA2_256, and the CHILD_SA was
negotiated under it, with AES-GCM-128 and ESN. The second replaced it in a rekey, and uses PRF_HMAC_SHA2_384.

{put_records}

## Its keys

The keys of the first IKE_SA and of the CHILD_SA follow RFC 7296. Each cipher key ends with its salt.

{first_sk_d}

{esp_inbound_key}

{esp_outbound_key}

The rekey changed the PRF, so the keys of the current IKE_SA are expanded with the
[old PRF](protocol.md#93-keys). An implementation that uses the new PRF gets other values here.

{sk_d}

{sk_ei}

{sk_er}

## A claim

`a` dies. The key's ceiling is 2^30 - 1, so the first usable block of `b` is block 48, which starts at
`43000000`. `b` claims epoch counter 2 from `c`, with the end of that block as the new ceiling.

{claim}

`c` has the same record, and does not reach `a` either. It grants the claim.

{answer_claims}

## The redirect

`b` sends this request from 192.0.2.2:4500, shown without the non-ESP marker. Its random values, the cookie
and the IV, consist of bytes `5a`.

{redirect_request}

The client confirms it. `b` is now the owner, and its confirmation point has the message ID 4.

{redirect_response}

## The first ESP packet

The payload is the four bytes `70696e67`, with next header 59. The IV is the sequence number.

{esp_packet}
"""


def _secret(first: int, size: int = 32) -> Secret:
    return Secret(bytes(range(first, first + size)))


def record() -> ClientRecord:
    virtual = IPv4Address("10.77.0.1")
    first = IkeSa(
        spis=IkeSpis(b"\x11" * 8, b"\x12" * 8), we_initiated=False, prf=5, encryption=20,
        encryption_key_bits=256, integrity=None, dh=31, nonce_i=_secret(0x00), nonce_r=_secret(0x20),
        shared_secret=_secret(0x40), local=AT_A, remote=CLIENT, local_identity=Identity(2, b"vpn.example"),
        remote_identity=Identity(2, b"client.example"), connection="demo", conditions=0b101, extensions=0b11,
        virtual_addresses=(virtual,), established=True,
    )  # fmt: skip
    current = msgspec.structs.replace(
        first, spis=IkeSpis(b"\x21" * 8, b"\x22" * 8), prf=6, nonce_i=_secret(0x60), nonce_r=_secret(0x80),
        shared_secret=_secret(0xA0), old_sk_d=ike_keys_of(first).sk_d, old_prf=5, message_id_initiator=3,
    )  # fmt: skip
    local, remote = (
        (TrafficSelector(protocol=0, from_port=0, to_port=65_535, start=start, end=end),)
        for start, end in ((IPv4Address(0), IPv4Address(2**32 - 1)), (virtual, virtual))
    )
    child = ChildSa(
        ike_spis=first.spis, name="demo", inbound_spi=0xC0000001, outbound_spi=0xC0000002,
        mode=IpsecMode.TUNNEL, encryption=20, encryption_key_bits=128, integrity=None, esn=True,
        we_initiated=False, nonce_i=first.nonce_i, nonce_r=first.nonce_r, local_selectors=local,
        remote_selectors=remote,
    )  # fmt: skip
    return ClientRecord(
        client=b"\x01" * 16, owner=A.gateway, epoch=Epoch(1, A.boot), sequence=5,
        state=ClientState(ike_sas=(first, current), children=(child,)), replicas=(B, C), home=A.gateway,
        keys=(KeyNumbers(outbound_spi=child.outbound_spi, creator=A, ceiling=SHARED_FIRST - 1),),
    )  # fmt: skip


def vectors() -> dict[str, bytes]:
    copy = record()
    (first, current), (child,) = copy.state.ike_sas, copy.state.children
    ike_keys, esp_keys = ike_keys_of(current), child_keys_of(first, child)
    # With a single lane, the range is one block, as in the observer.
    numbers = LaneBook().accept(LANES & -LANES).first_range(copy.ceiling_of(child.outbound_spi))
    assert numbers is not None
    epoch = Epoch.above(copy.epoch.counter, B.boot)
    ceilings = (CeilingClaim(outbound_spi=child.outbound_spi, ceiling=numbers.last),)
    granted = ClaimAnswer(client=copy.client, claimed=epoch, verdict=ClaimVerdict.GRANTED, known=epoch)
    redirect = Redirect(copy.state, local=AT_B, settings=TakeoverSettings(), entropy=lambda size: b"Z" * size)
    (request,), _ = redirect.next_sending()
    response = Message(
        spi_i=current.spis.initiator, spi_r=current.spis.responder, exchange=ExchangeType.INFORMATIONAL,
        is_initiator=True, is_response=True, message_id=3,
        payloads=(*nat_detection_between(current.spis, source=CLIENT, destination=AT_B), cookie2(b"Z" * 16)),
    )  # fmt: skip
    sealed = seal_message(response, ike_keys, iv=bytes(8))
    assert redirect.hear(sealed)
    grants = (LaneGrant(outbound_spi=child.outbound_spi, lanes=LANES),)
    claims = (ClientClaim(client=copy.client, epoch=epoch, ceilings=ceilings),)
    return {
        "put_records": encode(PutRecords(copies=(RecordCopy(record=copy, grants=grants),))),
        "first_sk_d": ike_keys_of(first).sk_d,
        "esp_inbound_key": esp_keys.initiator_to_responder.encryption_key,
        "esp_outbound_key": esp_keys.responder_to_initiator.encryption_key,
        "sk_d": ike_keys.sk_d,
        "sk_ei": ike_keys.sk_ei,
        "sk_er": ike_keys.sk_er,
        "claim": encode(Claim(owner=A.gateway, claims=claims)),
        "answer_claims": encode(AnswerClaims(answers=(granted,))),
        "redirect_request": request,
        "redirect_response": sealed,
        "esp_packet": EspCipher(esp_keys.responder_to_initiator, extended=True).seal(
            spi=child.outbound_spi, sequence=numbers.first, payload=b"ping", next_header=59,
            iv=numbers.first.to_bytes(8, "big"),
        ),
    }  # fmt: skip


def page() -> str:
    blocks = {name: "\n".join(textwrap.wrap(value.hex(), 96)) for name, value in vectors().items()}
    return _TEXT.format(**{name: f"```text\n{name} =\n{block}\n```" for name, block in blocks.items()})


def published() -> dict[str, bytes]:
    """The vectors as the page shows them."""
    found = re.findall(r"```text\n(\w+) =\n([^`]*)```", PAGE.read_text())
    return {name: bytes.fromhex(block) for name, block in found}


if __name__ == "__main__":
    PAGE.write_text(page())
