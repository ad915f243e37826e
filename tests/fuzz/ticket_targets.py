"""What gateways and helpers of clients read about tickets."""

from collections.abc import Iterator
from ipaddress import IPv4Address
from random import Random

from gossipsa.agent.connection import Connection
from gossipsa.agent.keeper import Keeper
from gossipsa.agent.ticket_keeper import TicketKeeper
from gossipsa.core.model import ticket_datagrams as datagrams
from gossipsa.core.model.ticket import open_ticket
from gossipsa.core.model.ticket_datagrams import TICKET_BYTES_MAX, open_clear, open_sealed, peek_datagram
from gossipsa.identifiers import Endpoint
from gossipsa.ikev2.header import MESSAGE_BYTES_MAX
from tests.core.model.test_ticket_datagrams import ABOUT, KEY, all_datagrams
from tests.core.tickets.test_ticket import KEYS, OWNER, write
from tests.fuzz.target import Target, name_of


def targets() -> Iterator[Target]:
    def run(data: bytes) -> object:
        datagram = peek_datagram(data)
        if datagram is None:
            return None
        # Whoever has the key may seal anything.
        return (
            open_clear(datagram),
            open_sealed(datagram, key=KEY),
            datagrams._decoded(datagram.kind, datagram.body),
        )

    yield Target(
        name="ticket-datagrams",
        run=run,
        refuses=(),
        seeds=tuple(all_datagrams()),
        input_bytes_max=MESSAGE_BYTES_MAX,
        covers=(name_of(peek_datagram),),
    )
    gateway = Endpoint(IPv4Address("192.0.2.1"), 4500)
    local = Endpoint(IPv4Address("10.0.0.2"), 4500)
    connection = Connection(name="work", local=local, gateway=gateway, keepalive=ABOUT)

    def tell_helper(data: bytes) -> object:
        """One that has asked for a ticket, and has not heard anything yet."""
        keeper = Keeper(entropy=Random(1).randbytes)
        keeper.see([connection])
        for each in keeper.tickets.without_key():
            keeper.tickets.take_key(each, KEY)
        asked = len(list(keeper.take_due(0)))
        return asked, keeper.hear(gateway, data, now_ns=0), list(keeper.take_due(0))

    yield Target(
        name="ticket-helper",
        run=tell_helper,
        refuses=(),
        seeds=tuple(all_datagrams()),
        input_bytes_max=MESSAGE_BYTES_MAX,
        covers=(name_of(Keeper.hear), name_of(TicketKeeper.hear)),
    )
    yield Target(
        name="tickets",
        run=lambda data: open_ticket(data, {KEYS[0].name: (OWNER, KEYS[0].secret)}.get),
        refuses=(),
        seeds=(write(),),
        input_bytes_max=TICKET_BYTES_MAX,
        covers=(name_of(open_ticket),),
    )
