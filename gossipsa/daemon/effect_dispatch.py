"""Routes each of the core's effects to the component that performs it, without blocking."""

from collections.abc import Callable, Mapping, Sequence

from gossipsa.backends.reconciler.reconciler import HostEffect, Reconciler
from gossipsa.core.model.effects import (
    ActivateClient,
    AddressEffect,
    AdoptClients,
    AttachmentChanged,
    CloseStream,
    Effect,
    FreezeIke,
    HeardFromGateway,
    OpenStream,
    OwnedClientChanged,
    ProbeIke,
    RememberCalledOwners,
    RememberIdentities,
    RememberMembers,
    RememberPins,
    RememberRecords,
    RememberTrust,
    RemoveClient,
    Report,
    SendDatagram,
    SendFrame,
    SendIke,
)
from gossipsa.core.model.inputs import Input
from gossipsa.daemon.clients.counters import CounterReader
from gossipsa.daemon.clients.ike_messages import IkeMessages
from gossipsa.daemon.clients.ike_probe import IkeProber
from gossipsa.daemon.features.task import EffectHandler
from gossipsa.daemon.state.state_keeper import StateKeeper
from gossipsa.daemon.transport.single_frames import SingleFrames
from gossipsa.daemon.transport.stream_sender import StreamSender
from gossipsa.daemon.transport.udp import MeshSocket


class EffectDispatch:
    """The single entry point for performing effects.

    Args:
        hear_gateway: receives other gateways' queries, and their answers to ours. Must not block.
        handlers: perform the effects that concern features.
    """

    def __init__(
        self,
        *,
        mesh: MeshSocket,
        streams: StreamSender,
        single_frames: SingleFrames,
        prober: IkeProber,
        ike_messages: IkeMessages,
        installer: Reconciler,
        counters: CounterReader,
        state: StateKeeper,
        keep_records: Callable[[RememberRecords], None],
        report: Callable[[Report], None],
        hold_address: Callable[[AddressEffect], None] | None = None,
        hear_gateway: Callable[[HeardFromGateway], None],
        handlers: Mapping[type[Effect], Sequence[EffectHandler]],
        hear_owned: Callable[[OwnedClientChanged | AttachmentChanged], None],
        freeze: Callable[[FreezeIke], None],
    ) -> None:
        self._freeze = freeze
        self._mesh = mesh
        self._streams = streams
        self._single_frames = single_frames
        self._prober = prober
        self._ike_messages = ike_messages
        self._installer = installer
        self._counters = counters
        self._state = state
        self._keep_records = keep_records
        self._hold_address = hold_address
        self._hear_gateway = hear_gateway
        self._handlers = handlers
        self._hear_owned = hear_owned
        self._report = report

    def carry_out(self, effects: Sequence[Effect]) -> list[Input]:
        """Start all effects in order. Returns failure inputs for those that cannot be started."""
        refused: list[Input] = []
        for effect in effects:
            match effect:
                case SendDatagram(destination=destination, data=data):
                    self._mesh.send(destination, data)
                # One with a detail reports a burst that has already left.
                case Report(event="redirect-sent", detail=""):
                    self._ike_messages.report_when_sent(effect)
                # Frequent cases first: these occur several times for each client that moves.
                case Report():
                    self._report(effect)
                case SendIke():
                    self._ike_messages.send(effect)
                case SendFrame(to=None, destination=destination, data=data):
                    self._single_frames.send(destination, data)
                case SendFrame(to=str(to), destination=destination, data=data):
                    self._streams.send(to, destination, data)
                case RememberRecords():
                    self._keep_records(effect)
                case OpenStream(to=to, destination=destination):
                    self._streams.open(to, destination)
                case CloseStream(to=to):
                    self._streams.close(to)
                case (
                    RememberTrust()
                    | RememberMembers()
                    | RememberCalledOwners()
                    | RememberPins()
                    | RememberIdentities()
                ):
                    self._state.keep(effect)
                case ProbeIke(gateway=gateway, address=address):
                    self._prober.ask(gateway, address)
                case AddressEffect():
                    assert self._hold_address is not None
                    self._hold_address(effect)
                case HeardFromGateway():
                    self._hear_gateway(effect)
                case _ if type(effect) in self._handlers:
                    for handle in self._handlers[type(effect)]:
                        handle(effect)
                case OwnedClientChanged() | AttachmentChanged():
                    self._hear_owned(effect)
                case FreezeIke():
                    self._freeze(effect)
                case _:
                    assert isinstance(effect, HostEffect)
                    self._follow(effect)
                    refusal = self._installer.submit(effect)
                    if refusal is not None:
                        refused.append(refusal)
        return refused

    def _follow(self, effect: Effect) -> None:
        """Keep the counter reader's set of served clients up to date."""
        match effect:
            case ActivateClient(client=client, state=state):
                self._counters.follow(client, state)
            case RemoveClient(client=client):
                self._counters.forget(client)
            case AdoptClients(clients=clients):
                for client, state in clients:
                    self._counters.follow(client, state)
