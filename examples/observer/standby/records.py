"""The structures of replication and takeover, as docs/internals/protocol-messages.md lists them.

`read` validates a value by the annotations. A field of type `Any` is only passed on to the next replica.
"""

# ruff: noqa: RUF012 - the default lists are never modified

from functools import cache
from typing import Annotated, Any, NamedTuple, get_args, get_origin, get_type_hints

from examples.observer.form import Form, Garbage, address, array, blob, fields, flag, number, text

Id = Annotated[bytes, blob(16)]
IkeSpi = Annotated[bytes, blob(8)]
Address = Annotated[bytes, address]
Secret = Annotated[bytes, blob(0, 1 << 16)]
Name = Annotated[str, text()]
U32 = Annotated[int, number((1 << 32) - 1)]
U64 = Annotated[int, number()]
Count = Annotated[int, number(1 << 62)]
MessageId = Annotated[int, number((1 << 32) - 16)]
GroupClients = Annotated[list[bytes], array(blob(16), 2_048)]
_LIST_MAX = 256


class Epoch(NamedTuple):
    counter: Count
    boot: Id


class Instance(NamedTuple):
    gateway: Name
    boot: Id


class IkeSpis(NamedTuple):
    initiator: IkeSpi
    responder: IkeSpi


class SentRequest(NamedTuple):
    spis: IkeSpis
    message_id: MessageId


class PackedEndpoint(NamedTuple):
    address: Address
    port: Annotated[int, number(65_535)]


class IkeSa(NamedTuple):
    spis: IkeSpis
    we_initiated: bool
    ike_version: U32
    prf: U32
    encryption: U32
    encryption_key_bits: U32
    integrity: U32 | None
    dh: Any
    nonce_i: Secret
    nonce_r: Secret
    shared_secret: Secret
    old_sk_d: Secret | None
    old_prf: U32 | None
    authentication: Any
    local: PackedEndpoint
    remote: PackedEndpoint
    local_identity: Any = None
    remote_identity: Any = None
    remote_eap_identity: Any = None
    connection: Any = ""
    conditions: U64 = 0
    extensions: Any = 0
    peer_addresses: Any = ()
    virtual_addresses: Any = ()
    message_id_initiator: MessageId = 0
    message_id_responder: MessageId = 0
    established: Any = False
    additional_secrets: Secret | None = None
    additional_key_exchanges: Any = ()
    is_sk_d_known: bool = True


class ChildSa(NamedTuple):
    ike_spis: IkeSpis
    name: Any
    inbound_spi: U32
    outbound_spi: U32
    mode: U32
    encryption: U32
    encryption_key_bits: U32
    integrity: U32 | None
    esn: bool
    dh: Any
    ipcomp: U32
    inbound_cpi: Any
    outbound_cpi: Any
    we_initiated: bool
    nonce_i: Secret
    nonce_r: Secret
    shared_secret: Secret | None
    local_selectors: Any
    remote_selectors: Any
    additional_secrets: Secret | None = None
    additional_key_exchanges: Any = ()


class ClientState(NamedTuple):
    ike_sas: list[IkeSa]
    children: list[ChildSa] = []
    uncarried: list[Any] = []


class KeyNumbers(NamedTuple):
    outbound_spi: U32
    creator: Instance
    ceiling: U64


class SaCounters(NamedTuple):
    outbound_spi: U32
    inbound_spi: U32
    sent: U64
    received: U64


class Record(NamedTuple):
    client: Id
    owner: Name
    epoch: Epoch
    sequence: Count
    state: ClientState
    keys: list[KeyNumbers]
    replicas: list[Instance]
    counters: list[SaCounters] = []
    home: Any = ""
    former_owners: list[Name] = []
    last_redirect: SentRequest | None = None
    first_untaken: SentRequest | None = None
    adopted_ike_sa: IkeSpis | None = None
    route_offset: Any = 0
    attachments: Any = ()

    @property
    def ike_sa(self) -> IkeSa:
        return self.state.ike_sas[-1]

    @property
    def version(self) -> Version:
        return Version(self.client, self.epoch, self.sequence)

    @property
    def ownership(self) -> Ownership:
        """The owner and epoch, and the point at which the client last confirmed that owner."""
        spis, last = self.ike_sa.spis, self.last_redirect
        last_confirmed = None if self.adopted_ike_sa == spis else SentRequest(spis, 0)
        if last is not None and last.spis == spis:
            last_confirmed = SentRequest(spis, last.message_id + 1)
        return Ownership(self.client, self.owner, self.epoch, last_confirmed)

    @property
    def is_well_formed(self) -> bool:
        spis, parents = {key.outbound_spi for key in self.keys}, [sa.spis for sa in self.state.ike_sas]
        known = all(each.outbound_spi in spis and each.ike_spis in parents for each in self.state.children)
        return known and bool(parents) and len(spis) == len(self.keys)

    def with_ike_sa(self, **changes: Any) -> Record:
        ike_sas = [*self.state.ike_sas[:-1], self.ike_sa._replace(**changes)]
        return self._replace(state=self.state._replace(ike_sas=ike_sas))

    def with_ceilings(self, ceilings: dict[int, int]) -> Record:
        """Raise the ceilings, which are given by outbound SPI. A ceiling is never lowered."""
        keys = [
            key._replace(ceiling=max(key.ceiling, ceilings.get(key.outbound_spi, 0))) for key in self.keys
        ]
        return self._replace(keys=keys)

    def with_counters(self, counters: list[SaCounters]) -> Record:
        """Merge counters, and keep the higher ones."""
        ordered = sorted([*self.counters, *counters], key=lambda each: (each.received, each.sent))
        highest = {each.outbound_spi: each for each in ordered}
        spis = (child.outbound_spi for child in self.state.children)
        return self._replace(counters=[highest[spi] for spi in spis if spi in highest])


class Version(NamedTuple):
    """A `RecordVersion`, or an `Offer`, which has the same fields."""

    client: Id
    epoch: Epoch
    sequence: Count


class RecordCopy(NamedTuple):
    record: Record
    grants: list[tuple[U32, U64]] = []
    """Outbound SPI and lanes."""


class Amendment(NamedTuple):
    client: Id
    epoch: Epoch
    sequence: Count
    since: Count
    message_id_initiator: MessageId
    message_id_responder: MessageId


class CounterUpdate(NamedTuple):
    client: Id
    epoch: Epoch
    counters: list[SaCounters]


class ClientClaim(NamedTuple):
    client: Id
    epoch: Epoch
    ceilings: list[tuple[U32, U64]]
    """Outbound SPI and ceiling."""


class ClaimAnswer(NamedTuple):
    client: Id
    claimed: Epoch
    verdict: Annotated[int, number(3, least=1)]
    known: Epoch


class Ownership(NamedTuple):
    client: Id
    owner: Name
    epoch: Epoch
    last_confirmed: SentRequest | None = None

    def is_confirmed_after(self, other: Ownership) -> bool:
        """True if the message IDs prove that the client confirmed this owner after the other one."""
        ours, theirs = self.last_confirmed, other.last_confirmed
        return ours is not None and theirs is not None and ours.spis == theirs.spis and ours > theirs


def epoch_above(epoch: Epoch, boot: bytes) -> Epoch:
    return Epoch(min(epoch.counter + 1, 1 << 62), boot)


def read[T](kind: type[T], value: object) -> T:
    """Validate a decoded MessagePack value, and convert it to `kind`. Raises Garbage."""
    converted: T = _form_of(kind)(value)  # type: ignore[arg-type]
    return converted


@cache
def _form_of(kind: Any) -> Form:
    origin, arguments = get_origin(kind), get_args(kind)
    if origin is Annotated:
        form: Form = arguments[1]
        return form
    if origin is list:
        return array(_form_of(arguments[0]), _LIST_MAX)
    if origin is tuple:
        return lambda value: tuple(fields(*map(_form_of, arguments))(value))
    if origin is not None:  # X | None
        return lambda value: None if value is None else _form_of(arguments[0])(value)
    if kind is Any:
        return _passed_on
    if kind is bool:
        return flag
    forms = map(_form_of, get_type_hints(kind, include_extras=True).values())
    struct = fields(*forms, defaults=tuple(kind._field_defaults.values()))
    return lambda value: kind(*struct(value))


def _passed_on(value: Any, depth: int = 4) -> Any:
    """Accept any value that can be encoded again."""
    if type(value) is list and depth:
        return [_passed_on(each, depth - 1) for each in value]
    if value is not None and type(value) not in (bool, int, str, bytes):
        raise Garbage("a simple value is expected")
    return value
