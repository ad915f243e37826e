"""Client records: what a replica must hold to resume a client."""

from collections.abc import Iterable, Mapping
from typing import Annotated

import msgspec
from msgspec import Meta

from gossipsa.core.model.attachments import Attachments
from gossipsa.core.model.dates import SaDates
from gossipsa.core.model.presumption import Presumption, digest_of
from gossipsa.core.model.sent_request import SentRequest
from gossipsa.identifiers import (
    BOOT_ID_BYTES,
    U32,
    U64,
    BootId,
    Epoch,
    GatewayInstance,
    GatewayName,
    IpAddress,
    SentClient,
    SentName,
    UnixMs,
)
from gossipsa.ikev2.rekey_support import refuses_child_rekeys
from gossipsa.ipsec.lanes import SHARED_FIRST
from gossipsa.ipsec.security_association import (
    CHILDREN_MAX,
    ChildSa,
    ClientState,
    IkeSa,
    IkeSpis,
    SaCounters,
)
from gossipsa.wire.codec import Value

REPLICAS_MAX = 64
"""The maximum number of replicas of one record, including those that are about to be dropped."""
FORMER_OWNERS_MAX = 8
"""The maximum number of former owners that a record lists."""
RECORD_PARTS_MAX = 4_096
"""The limit of `ClientRecord.parts`: enough for 256 CHILD_SAs with a dozen selectors each."""
PART_BYTES_MAX = 1_024
"""The most memory that one of `ClientRecord.parts` takes."""
_PARTS_OF_IKE_SA = 4
_PARTS_OF_CHILD = 8
_BYTES_A_PART = 512
SEQUENCE_MAX = 1 << 62
"""Far above any realistic number of changes."""
ROUTE_OFFSET_MAX = 1 << 24

_NO_INSTANCE = BootId(bytes(BOOT_ID_BYTES))

TICKET_SEQUENCE = 0
"""The sequence of a record that was rebuilt from a ticket. Any copy of the same epoch supersedes it."""

Sequence = Annotated[int, Meta(ge=0, le=SEQUENCE_MAX)]
Version = tuple[Epoch, int]
"""(epoch, sequence). The higher version wins. The order is total, because each epoch has one writer."""


class KeyNumbers(Value, frozen=True):
    """Which sequence numbers of one outbound ESP key may have been used."""

    outbound_spi: U32
    creator: GatewayInstance
    """The instance that negotiated the key."""
    ceiling: U64
    """No owner in this or an earlier epoch sends a higher sequence number."""


class ClientRecord(Value, frozen=True):
    """The state of one client that its owner replicates."""

    client: SentClient
    owner: SentName
    epoch: Epoch
    """`epoch.boot` is the owner's instance ID."""
    sequence: Sequence
    """Counts changes within the epoch."""
    state: ClientState
    keys: Annotated[tuple[KeyNumbers, ...], Meta(max_length=CHILDREN_MAX)]
    replicas: Annotated[tuple[GatewayInstance, ...], Meta(max_length=REPLICAS_MAX)]
    """The instances that may hold a copy, in the order in which they take over."""
    counters: Annotated[tuple[SaCounters, ...], Meta(max_length=CHILDREN_MAX)] = ()
    """The sequence numbers that the owner last read from its kernel."""
    home: Annotated[GatewayName, Meta(max_length=64)] = GatewayName("")
    """The gateway to which the client originally connected."""
    former_owners: Annotated[tuple[SentName, ...], Meta(max_length=FORMER_OWNERS_MAX)] = ()
    """Previous owners, the latest first. Their IKE daemons may still have the client, so the owner notifies
    them when they restart."""
    last_redirect: SentRequest | None = None
    """The redirect that brought the client to its owner; None if it connected there directly."""
    first_untaken: SentRequest | None = None
    """The first request from gossipsa that the client may not have processed, although the owner's IKE daemon
    has skipped its message ID. None if the client has processed all of them."""
    adopted_ike_sa: IkeSpis | None = None
    """An IKE_SA that was already in use when the owner created this record to replace a lost one."""
    route_offset: Annotated[int, Meta(ge=0, le=ROUTE_OFFSET_MAX)] = 0
    """Added to the epoch's counter, so that the client's routes win over those of its earlier connection."""
    attachments: Attachments = ()
    """Values of applications and of gossipsa itself."""
    presumed: Presumption | None = None
    """Set while the client has not confirmed this owner, which serves it because it holds its address."""
    dates: SaDates | None = None
    """When the SAs were negotiated."""
    spoiled: Annotated[tuple[U32, ...], Meta(max_length=CHILDREN_MAX)] = ()
    """Outbound SPIs under which nothing may be sent: the key has expired, or its counter was set back."""
    started_ms: UnixMs = 0
    """When the client logged in, by its first owner's clock; 0 if unknown. No decision depends on it."""

    def attachment(self, name: str) -> bytes | None:
        """Return the value of an attachment, or None if the client has none of that name."""
        return next((each.value for each in self.attachments if each.name == name), None)

    @property
    def route_generation(self) -> int:
        """Rises with each change of owner. Routers prefer the route with the highest generation."""
        return self.epoch.counter + self.route_offset

    @property
    def parts(self) -> int:
        """The record's size in units of at most `PART_BYTES_MAX` of memory. It bounds the record store.

        Counters are included in the size of their CHILD_SAs, so a counter update does not change the result.
        """
        parts = len(self.keys) + len(self.replicas) + len(self.former_owners)
        for ike_sa in self.state.ike_sas:
            parts += _parts_of_ike_sa(ike_sa)
        for child in self.state.children:
            parts += _parts_of_child(child)
        for attachment in self.attachments:
            parts += 1 + len(attachment.value) // _BYTES_A_PART
        return parts

    @property
    def is_sound(self) -> bool:
        """True if every CHILD_SA has its `KeyNumbers` and parent IKE_SA, and the size limits are kept."""
        spis = {key.outbound_spi for key in self.keys}
        ike_spis = [ike_sa.spis for ike_sa in self.state.ike_sas]
        return (
            len(spis) == len(self.keys)
            and all(
                child.outbound_spi in spis and child.ike_spis in ike_spis for child in self.state.children
            )
            and len(self.counters) <= len(self.state.children)
            and self.parts <= RECORD_PARTS_MAX
        )

    @property
    def last_confirmed(self) -> SentRequest | None:
        """The message ID that the client expected next when it last confirmed this owner; None if unknown.

        That is the ID after the redirect which it answered, or 0 on an IKE_SA that it made with this owner.
        """
        current, last = self.state.ike_sa.spis, self.last_redirect
        if last is not None and last.spis == current:
            return SentRequest(spis=current, message_id=last.message_id + 1)
        if self.adopted_ike_sa == current:
            return None
        return SentRequest(spis=current, message_id=0)

    @property
    def version(self) -> Version:
        return (self.epoch, self.sequence)

    @property
    def confirmed_version(self) -> Version:
        """The last version under an owner that the client has confirmed. It says how new the keys are."""
        return self.version if self.presumed is None else (self.presumed.epoch, self.presumed.sequence)

    @property
    def is_rekeyed_on_waking(self) -> bool:
        """True for a presumed client that accepts rekeys. Its session needs no lanes at its standby."""
        return self.presumed is not None and not refuses_child_rekeys(self.state.ike_sa)

    def as_source(self) -> Presumption:
        """Return `presumed` for a gateway that takes this record over without the client's answer."""
        return self.presumed or Presumption(self.owner, self.epoch, self.sequence, digest_of(self.state))

    def has_newer_keys(self, source: Presumption) -> bool:
        """True if the client has rekeyed or roamed between the version `source` and this record."""
        is_later = self.confirmed_version > (source.epoch, source.sequence)
        return is_later and digest_of(self.state) != source.digest

    @property
    def is_from_ticket(self) -> bool:
        """True if the record was rebuilt from the client's ticket, so other gateways may not know it."""
        return self.sequence == TICKET_SEQUENCE

    @property
    def awaits_keys(self) -> bool:
        """True if the client was found without a record, and no rekey has revealed its CHILD_SAs yet."""
        state = self.state
        return state.is_bare and (self.adopted_ike_sa == state.ike_sa.spis or bool(state.discrepancy))

    @property
    def virtual_addresses(self) -> tuple[IpAddress, ...]:
        return self.state.ike_sa.virtual_addresses

    def as_from_ticket(self) -> ClientRecord:
        """Return the record as a ticket yields it: no gateway has sequence numbers for its keys.

        The CHILD_SAs must therefore be rekeyed before anything is sent.
        """
        creator = GatewayInstance(self.owner, _NO_INSTANCE)
        keys = (
            KeyNumbers(outbound_spi=child.outbound_spi, creator=creator, ceiling=SHARED_FIRST - 1)
            for child in self.state.children
        )
        return msgspec.structs.replace(
            self, sequence=TICKET_SEQUENCE, keys=tuple(keys), replicas=(), counters=()
        )

    def succeeded_by(self, owner: GatewayName, epoch: Epoch) -> ClientRecord:
        """Return the record as the new owner has it after a takeover."""
        former = [name for name in dict.fromkeys((self.owner, *self.former_owners)) if name != owner]
        return msgspec.structs.replace(
            self, owner=owner, epoch=epoch, sequence=1, former_owners=tuple(former[:FORMER_OWNERS_MAX])
        )

    def ceiling_of(self, outbound_spi: int) -> int:
        """Return the ceiling of a key; 0 if the key is not in the record."""
        for key in self.keys:
            if key.outbound_spi == outbound_spi:
                return key.ceiling
        return 0

    def with_counters(self, counters: tuple[SaCounters, ...]) -> ClientRecord:
        """Return the record with newer counters merged in. Older counters are ignored."""
        children = self.state.children
        if (
            follows(self.counters, counters)
            and children
            and children[-1].outbound_spi == counters[0].outbound_spi
        ):
            return msgspec.structs.replace(self, counters=counters)
        spis = {child.outbound_spi for child in self.state.children}
        known = {entry.outbound_spi: entry for entry in self.counters if entry.outbound_spi in spis}
        newer = (entry for entry in counters if entry.outbound_spi in spis)
        return msgspec.structs.replace(self, counters=newer_counters(known, newer))

    def with_ceilings(self, ceilings: Mapping[int, int]) -> ClientRecord:
        """Return the record with raised ceilings, given by outbound SPI. A ceiling is never lowered."""
        return msgspec.structs.replace(self, keys=raised_keys(self.keys, ceilings))

    def counters_of(self, outbound_spi: int) -> SaCounters | None:
        for entry in self.counters:
            if entry.outbound_spi == outbound_spi:
                return entry
        return None


def raised_keys(keys: Iterable[KeyNumbers], ceilings: Mapping[int, int]) -> tuple[KeyNumbers, ...]:
    """Return the keys with raised ceilings, given by outbound SPI. A ceiling is never lowered."""
    return tuple(
        KeyNumbers(outbound_spi=key.outbound_spi, creator=key.creator, ceiling=ceiling)
        if (ceiling := ceilings.get(key.outbound_spi, 0)) > key.ceiling
        else key
        for key in keys
    )


def follows(known: tuple[SaCounters, ...], counters: tuple[SaCounters, ...]) -> bool:
    """Return True for the common update: the client has one CHILD_SA, and its counters have not gone back."""
    if len(known) != 1 or len(counters) != 1:
        return False
    old, new = known[0], counters[0]
    return old.outbound_spi == new.outbound_spi and (new.received, new.sent) >= (old.received, old.sent)


def received_by(counters: tuple[SaCounters, ...]) -> int:
    """Return the sum of the highest received sequence numbers. It grows while the client sends."""
    return counters[0].received if len(counters) == 1 else sum(entry.received for entry in counters)


def newer_counters(known: dict[int, SaCounters], counters: Iterable[SaCounters]) -> tuple[SaCounters, ...]:
    """Merge `counters` into `known`, which is keyed by outbound SPI. Older counters are ignored."""
    merged = dict(known)
    for entry in counters:
        old = merged.get(entry.outbound_spi)
        if old is None or (entry.received, entry.sent) >= (old.received, old.sent):
            merged[entry.outbound_spi] = entry
    return tuple(merged[spi] for spi in sorted(merged))


def _parts_of_ike_sa(ike_sa: IkeSa) -> int:
    size_bytes = (
        len(ike_sa.nonce_i) + len(ike_sa.nonce_r) + len(ike_sa.shared_secret) + len(ike_sa.connection)
    )
    for identity in (ike_sa.local_identity, ike_sa.remote_identity, ike_sa.remote_eap_identity):
        if identity is not None:
            size_bytes += len(identity.data)
    if ike_sa.old_sk_d is not None:
        size_bytes += len(ike_sa.old_sk_d)
    addresses = len(ike_sa.peer_addresses) + len(ike_sa.virtual_addresses)
    return _PARTS_OF_IKE_SA + size_bytes // _BYTES_A_PART + addresses


def _parts_of_child(child: ChildSa) -> int:
    size_bytes = len(child.nonce_i) + len(child.nonce_r) + len(child.shared_secret or b"") + len(child.name)
    selectors = len(child.local_selectors) + len(child.remote_selectors)
    return _PARTS_OF_CHILD + size_bytes // _BYTES_A_PART + selectors
