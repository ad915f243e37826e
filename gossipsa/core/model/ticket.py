"""The ticket format: a client's state, encrypted for the gateways that may take the client over.

Each of those gateways has given the owner a symmetric key over their session (`ticket_messages`). A ticket
therefore authenticates its writer, and opening it needs no public-key operation. The body is encrypted under
a random seed, and the seed under each gateway's key:

    | salt 16 | number of gateways 1 | for each: name of the key 4, seed and tag 32 | encrypted body |

Each encrypted seed is bound to the body, so a gateway that can open a ticket cannot alter it for the others.

The body has the IKE_SA as a record does, but no CHILD_SA keys. The CHILD_SAs are installed with random keys
that are never used, and are rekeyed before any traffic passes.
"""

import hashlib
from collections.abc import Callable, Sequence
from typing import Annotated

import msgspec
from msgspec import Meta

from gossipsa.core.model.attachments import Attachments
from gossipsa.core.model.record import FORMER_OWNERS_MAX, TICKET_SEQUENCE, ClientRecord
from gossipsa.core.model.sent_request import SentRequest
from gossipsa.core.model.ticket_datagrams import TICKET_BYTES_MAX
from gossipsa.identifiers import (
    EPOCH_COUNTER_MAX,
    U16,
    U32,
    Endpoint,
    Epoch,
    GatewayInstance,
    GatewayName,
    Secret,
    SentClient,
    SentName,
)
from gossipsa.ipsec.security_association import ChildSa, ClientState, IkeSa, IpsecMode, Name, Selectors
from gossipsa.wire.codec import Decoder, MessageDecodeError, Value, encode
from gossipsa.wire.noise import TAG_BYTES, NoiseError, open_sealed, seal
from gossipsa.wire.signing import SIGNING_KEY_BYTES

KEY_NAME_BYTES = 4
SALT_BYTES = 16
SEED_BYTES = 16
CHILDREN_MAX = 16
"""Far more than fit into a ticket."""


_SLOT_BYTES = KEY_NAME_BYTES + SEED_BYTES + TAG_BYTES
_SECRET_BYTES = 32
_NONCE_BYTES = 32


class TicketKey(Value, frozen=True):
    """A key that one gateway gave another, with which the receiver encrypts tickets for the giver."""

    name: Annotated[bytes, Meta(min_length=KEY_NAME_BYTES, max_length=KEY_NAME_BYTES)]
    """A random ID by which the giver finds its slot in a ticket."""
    secret: Secret


class TicketChild(Value, frozen=True):
    """A `ChildSa` without its key material."""

    name: Name
    inbound_spi: U32
    outbound_spi: U32
    mode: IpsecMode
    encryption: U16
    encryption_key_bits: U16
    integrity: U16 | None
    esn: bool
    we_initiated: bool
    local_selectors: Selectors
    remote_selectors: Selectors


class TicketBody(Value, frozen=True):
    """The plaintext of a ticket. The owner is not included: it is the instance that wrote the ticket."""

    agent_key: Annotated[bytes, Meta(min_length=SIGNING_KEY_BYTES, max_length=SIGNING_KEY_BYTES)]
    """The public key of the client agent that may present the ticket."""
    client: SentClient
    epoch: Annotated[int, Meta(ge=0, le=EPOCH_COUNTER_MAX)]
    ike_sa: IkeSa
    children: Annotated[tuple[TicketChild, ...], Meta(max_length=CHILDREN_MAX)]
    home: Annotated[GatewayName, Meta(max_length=64)] = GatewayName("")
    """Empty if the home gateway is the owner."""
    former_owners: Annotated[tuple[SentName, ...], Meta(max_length=FORMER_OWNERS_MAX)] = ()
    last_redirect: SentRequest | None = None
    first_untaken: SentRequest | None = None
    attachments: Attachments = ()
    """Those of the record's attachments for which the ticket has room."""


_DECODER: Decoder[TicketBody] = Decoder(TicketBody)


def body_of(record: ClientRecord, *, agent_key: bytes) -> TicketBody | None:
    """Return the ticket body for a client; None if the client could not fail over with a ticket."""
    state = record.state
    if state.uncarried or len(state.children) > CHILDREN_MAX or any(child.ipcomp for child in state.children):
        return None
    return TicketBody(
        agent_key=agent_key,
        client=record.client,
        epoch=record.epoch.counter,
        ike_sa=msgspec.structs.replace(state.ike_sa, peer_addresses=()),
        children=tuple(
            TicketChild(*(getattr(child, name) for name in TicketChild.__struct_fields__))
            for child in state.children
        ),
        home=GatewayName("") if record.home == record.owner else record.home,
        former_owners=record.former_owners,
        last_redirect=record.last_redirect,
        first_untaken=record.first_untaken,
    )


def with_fitting_attachments(body: TicketBody, attachments: Attachments, *, gateways: int) -> TicketBody:
    """Add attachments, the smallest first, as long as the ticket keeps room for this many gateways."""
    room_bytes = TICKET_BYTES_MAX - SALT_BYTES - 1 - TAG_BYTES - gateways * _SLOT_BYTES
    for attachment in sorted(attachments, key=lambda each: len(each.name) + len(each.value)):
        chosen = sorted((*body.attachments, attachment), key=lambda each: each.name)
        larger = msgspec.structs.replace(body, attachments=tuple(chosen))
        if len(encode(larger)) > room_bytes:
            break
        body = larger
    return body


def record_of(
    body: TicketBody, *, owner: GatewayInstance, remote: Endpoint, entropy: Callable[[int], bytes]
) -> ClientRecord:
    """Rebuild a client's record from a ticket. No gateway has sequence numbers for its keys.

    Args:
        owner: the instance that wrote the ticket.
        remote: the client's current endpoint.
        entropy: the source of the placeholder CHILD_SA keys, which are never used.
    """
    ike_sa = msgspec.structs.replace(body.ike_sa, remote=remote)
    children = tuple(
        ChildSa(
            ike_spis=ike_sa.spis,
            nonce_i=Secret(entropy(_NONCE_BYTES)),
            nonce_r=Secret(entropy(_NONCE_BYTES)),
            **msgspec.structs.asdict(child),
        )
        for child in body.children
    )
    return ClientRecord(
        client=body.client,
        owner=owner.gateway,
        epoch=Epoch(body.epoch, owner.boot),
        sequence=TICKET_SEQUENCE,
        state=ClientState(ike_sas=(ike_sa,), children=children),
        keys=(),
        replicas=(),
        home=body.home or owner.gateway,
        former_owners=body.former_owners,
        last_redirect=body.last_redirect,
        first_untaken=body.first_untaken,
        attachments=body.attachments,
    ).as_from_ticket()


def write_ticket(
    body: TicketBody, keys: Sequence[TicketKey], *, salt: bytes, seed: bytes
) -> tuple[bytes, int] | None:
    """Encrypt a ticket for as many of `keys` as fit, in their order.

    Args:
        salt, seed: fresh random values of `SALT_BYTES` and `SEED_BYTES`.

    Returns:
        The ticket and the number of keys that open it; None if not even one fits.
    """
    sealed = seal(_derived(seed, salt), 0, encode(body), associated=salt)
    room = (TICKET_BYTES_MAX - SALT_BYTES - 1 - len(sealed)) // _SLOT_BYTES
    chosen = keys[: max(room, 0)]
    if not chosen:
        return None
    bound = _digest(sealed)
    slots = [key.name + seal(_derived(key.secret, salt), 0, seed, associated=bound) for key in chosen]
    return b"".join((salt, bytes([len(slots)]), *slots, sealed)), len(slots)


def open_ticket(
    ticket: bytes, find: Callable[[bytes], tuple[GatewayInstance, Secret] | None]
) -> tuple[GatewayInstance, TicketBody] | None:
    """Decrypt a ticket, and return its writer and body; None if it is invalid or not for this gateway.

    Args:
        find: given a key's name, returns the instance to which this gateway gave that key, and the key.
    """
    salt, slots = ticket[:SALT_BYTES], ticket[SALT_BYTES : SALT_BYTES + 1]
    end = SALT_BYTES + 1 + int.from_bytes(slots, "big") * _SLOT_BYTES
    if len(ticket) < end + TAG_BYTES:
        return None
    sealed = ticket[end:]
    for at in range(SALT_BYTES + 1, end, _SLOT_BYTES):
        found = find(ticket[at : at + KEY_NAME_BYTES])
        if found is None:
            continue
        owner, secret = found
        slot = ticket[at + KEY_NAME_BYTES : at + _SLOT_BYTES]
        try:
            seed = open_sealed(_derived(secret, salt), 0, slot, associated=_digest(sealed))
            body = _DECODER.decode(open_sealed(_derived(seed, salt), 0, sealed, associated=salt))
        except NoiseError:
            # Another gateway's key may have the same name.
            continue
        except MessageDecodeError:
            return None
        return owner, body
    return None


def _derived(secret: bytes, salt: bytes) -> bytes:
    return hashlib.blake2b(salt, key=secret, digest_size=_SECRET_BYTES, person=b"gossipsa ticket").digest()


def _digest(sealed: bytes) -> bytes:
    return hashlib.blake2b(sealed, digest_size=_SECRET_BYTES).digest()
