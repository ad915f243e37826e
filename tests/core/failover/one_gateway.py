"""The real, connected parts of one gateway, for tests that set up one situation and check one decision."""

from functools import cache
from ipaddress import IPv4Address
from random import Random

from msgspec.structs import replace

from gossipsa.core.addresses.states import AddressState
from gossipsa.core.clients.parts import Parts
from gossipsa.core.failover.state.attempt import TakeoverAttempt
from gossipsa.core.failover.state.states import Event, State
from gossipsa.core.model.address_messages import AddressClaim, HoldReason, TellAddresses
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.model.record import ClientRecord, KeyNumbers
from gossipsa.core.model.replication_messages import LaneGrant, RecordCopy
from gossipsa.core.model.settings import AddressSettings, GatewaySettings, ReplicationSettings
from gossipsa.core.model.uplink import FAILURES_FOR_DOWN
from gossipsa.core.replication.owned_record import Copy
from gossipsa.core.swim.settings import LAN
from gossipsa.core.tickets.given_keys import GivenKeys
from gossipsa.identifiers import Endpoint, Epoch, GatewayInstance
from gossipsa.ipsec.lanes import SHARED_FIRST
from tests.client_states import GATEWAY, after_a_rekey, make_client_state
from tests.core.known_members import KnownMembers
from tests.hostile.rig import keyring_of

ME, OWNER, REPLICA, SPARE = (GatewayInstance(name, name.encode() * 16) for name in "mors")
CLIENT, OTHER = b"1" * 16, b"2" * 16
ADDRESS = GATEWAY.address
ELSEWHERE = Endpoint(IPv4Address("203.0.113.9"), 4500)
MS, S = 10**6, 10**9
NOW = 1_000 * S


def state_of(seed=1, **ike_sa):
    """A client of `ADDRESS`, with these fields of its IKE_SA."""
    state = make_client_state(Random(seed), message_id_initiator=10)
    return replace(state, ike_sas=(replace(state.ike_sa, **ike_sa),))


STATE = state_of()


def record_of(owner=OWNER, counter=2, *, client=CLIENT, state=STATE, replicas=(ME, REPLICA), **fields):
    keys = tuple(KeyNumbers(each.outbound_spi, owner, SHARED_FIRST - 1) for each in state.children)
    record = ClientRecord(client, owner.gateway, Epoch(counter, owner.boot), 1, state, keys, replicas)
    return replace(record, **fields)


def presumed(owner=ME, counter=3):
    """The record of a gateway that has taken `record_of()` over without an answer."""
    return record_of(owner, counter, keys=record_of().keys, presumed=record_of().as_source())


def rekeyed(**fields):
    """The version after `record_of()`, with new keys."""
    return record_of(state=after_a_rekey(STATE), sequence=2, **fields)


class OneGateway(Parts):
    """`ME` in a mesh of four. Nothing happens unless the test calls a part.

    Args:
        by: "lan" or "route" if `ADDRESS` is a service address, which this gateway then holds.
    """

    def __init__(self, by="lan", *, replicas=2):
        self.peers = KnownMembers(ME, OWNER, REPLICA, SPARE, own=ME)
        own, random = Endpoint(IPv4Address("192.0.2.1"), 4500), Random(1)
        self.settings = GatewaySettings(
            ike_addresses=(own.address,),
            mesh_endpoint=own,
            swim=LAN,
            replication=ReplicationSettings(replicas=replicas),
            addresses=AddressSettings(own=(ADDRESS,) if by else ()),
        )
        super().__init__(
            me=ME,
            settings=self.settings,
            keyring=_keyring(),
            peers=self.peers,
            given_keys=GivenKeys(keyring=_keyring(), entropy=random.randbytes),
            outbox=Outbox(),
            random=random,
            entropy=random.randbytes,
            redirected_owners=(),
        )
        self.ike_daemon.started()
        self.places = self.service_addresses.places
        self.places.is_in_one_place = by == "lan"
        self.places.advance(NOW)
        if by:
            self.address = self.places._known.meet(ADDRESS)
            self.address.state = AddressState.HELD

    def add_standby(self, gateway):
        self.places._standbys.hear(gateway.gateway, TellAddresses((), (ADDRESS,), ()))

    def hear_holder(self, holder):
        self.address.claims[holder.gateway] = AddressClaim(
            ADDRESS, Epoch(9, holder.boot), HoldReason.TAKEN, 0
        )
        self.address.heard_ns[holder.gateway] = NOW

    def lose_address(self, holder=SPARE):
        self.hear_holder(holder)
        self.address.state = AddressState.ELSEWHERE

    def pull_cable(self):
        for _ in range(FAILURES_FOR_DOWN):
            self.uplink.checked(works=False, now_ns=NOW)

    def keep(self, record):
        grants = tuple(LaneGrant(outbound_spi=key.outbound_spi, lanes=0xFF) for key in record.keys)
        self.store.put(RecordCopy(record=record, grants=grants))

    def own(self, record=None, *, copies=()):
        """Own a client whose record the given replicas have acknowledged."""
        context = self.contexts.own(record or record_of(ME))
        context.owned.record = replace(context.record, replicas=copies)
        context.owned.copies.update({each: Copy(acknowledged=context.record.sequence) for each in copies})
        return context

    def redirect(self, record=None):
        """Take a client of a dead owner over, up to the first transmission."""
        record = record or record_of()
        self.peers.fail(OWNER)
        self.keep(record)
        context = self.contexts.begin_takeover(record.client, TakeoverAttempt.of(record), now_ns=NOW)
        if self.places.is_here(ADDRESS):
            context.attempt.with_address = ADDRESS
        assert self.coordinator._numbers.choose(context.attempt, record)
        self.contexts.fire(context, Event.OWNER_CONSENTED, now_ns=NOW)
        self.takeovers.fill_slots(now_ns=NOW)
        self.takeovers.installed(context, now_ns=NOW)
        assert context.state is State.REDIRECTING
        return context

    def tick(self, after_ns):
        self.places.advance(NOW + after_ns)
        self.contexts.deadlines.tick(now_ns=NOW + after_ns)

    def sent(self, kind):
        """Take the messages of a kind from the outbox, by recipient."""
        messages = self.outbox.messages
        self.outbox.messages = [each for each in messages if not isinstance(each[1], kind)]
        return {self.peers.instance(to): message for to, message in messages if isinstance(message, kind)}

    def done(self, kind):
        """Take the effects of a kind from the outbox."""
        effects = self.outbox.effects
        self.outbox.effects = [each for each in effects if not isinstance(each, kind)]
        return [each for each in effects if isinstance(each, kind)]


@cache
def _keyring():
    return keyring_of(ME.gateway, tuple(each.gateway for each in (OWNER, REPLICA, SPARE)))
