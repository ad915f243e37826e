"""Records which of a client's keys and addresses have reached a gateway that survives the run.

It taps what arrives at the gateways, and forgets nothing. So a gateway that receives a record and then
refuses or loses it has no excuse. Valid for runs with one client, in which at most one host crashes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

from gossipsa.core.mesh import mesh_port
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import PutRecords
from gossipsa.core.tickets import resuming
from gossipsa.identifiers import Endpoint, IpAddress
from gossipsa.ipsec.security_association import ClientState, IkeSpis
from sim.client import Client
from sim.host import Host
from sim.ike_daemon import DaemonSession
from sim.mutations.mutation import patched

_Fact = IkeSpis | int | IpAddress
"""An IKE_SA, a CHILD_SA by the gateway's inbound SPI, or the client's address."""


class Reach:
    """The facts that have arrived at gateways."""

    def __init__(self) -> None:
        self._at_host: dict[Host, set[_Fact]] = {}
        """From the client itself. A crash erases these."""
        self._passed_on: set[_Fact] = set()
        """From another gateway. Two gateways have had these, so they survive a crash."""

    @contextmanager
    def tapped(self) -> Iterator[None]:
        """Record the arrivals within this context."""
        with ExitStack() as stack:
            for owner, name, note in (
                (mesh_port, "read_message", self._note_message),
                (resuming, "record_of", self._note_ticket),
                (Host, "receive_ike", self._note_packet),
                (Host, "client_changed", self._note_session),
                (Host, "power_off", self._note_crash),
            ):
                stack.enter_context(patched(owner, name, _followed_by(getattr(owner, name), note)))
            yield

    def demand(self, client: Client) -> None:
        """Count the client's present keys and address as arrived, because they have had the time."""
        self._passed_on.update(_newest(client))

    def is_complete(self, client: Client) -> bool:
        """Return whether the client's newest keys and address have all reached a surviving gateway."""
        return self._passed_on.union(*self._at_host.values()).issuperset(_newest(client))

    def _note_message(self, decoded: tuple[object, int], *_: object) -> None:
        if isinstance(decoded[0], PutRecords):
            for copy in decoded[0].copies:
                self._passed_on.update(_facts(copy.record.state))

    def _note_ticket(self, record: ClientRecord, *_: object) -> None:
        self._passed_on.update(_facts(record.state))

    def _note_packet(self, _: None, host: Host, __: bytes, source: Endpoint, ___: Endpoint) -> None:
        if host.is_up:
            self._at_host.setdefault(host, set()).add(source.address)

    def _note_session(self, _: None, host: Host, known: DaemonSession) -> None:
        self._at_host.setdefault(host, set()).update(_facts(known.state))

    def _note_crash(self, _: None, host: Host) -> None:
        self._at_host.pop(host, None)


def _facts(state: ClientState) -> tuple[_Fact, ...]:
    return (state.ike_sa.spis, state.ike_sa.remote.address, *(each.inbound_spi for each in state.children))


def _newest(client: Client) -> tuple[_Fact, ...]:
    state = client.session.state
    return (state.ike_sa.spis, client.endpoint.address, *(each.outbound_spi for each in state.children[-1:]))


def _followed_by(function: Callable[..., Any], note: Callable[..., None]) -> Callable[..., Any]:
    """Wrap a function, so that `note` gets its result and its positional arguments."""

    def wrapped(*arguments: Any, **named: Any) -> Any:
        result = function(*arguments, **named)
        note(result, *arguments)
        return result

    return wrapped
