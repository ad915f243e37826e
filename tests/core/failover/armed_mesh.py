"""Three cores with armed standbys, hosts that do at once what they are told, and clients that answer."""

from collections import Counter
from ipaddress import IPv4Address, ip_network
from random import Random

from gossipsa.cli.demo.client_states import invent_client
from gossipsa.core.model import effects as do
from gossipsa.core.model import inputs
from gossipsa.core.model.inputs import ClientHeard
from gossipsa.core.model.settings import AddressSettings
from gossipsa.identifiers import Endpoint
from gossipsa.ikev2.message import Message, open_message, peek_header, seal_message
from gossipsa.ikev2.registry import ExchangeType
from gossipsa.ikev2.sa_keys import ike_keys_of
from tests.bench.state.linked_cores import LinkedCores

SECOND = 10**9
OWNER, *STANDBYS = NAMES = ("a", "b", "c")
ADDRESS = IPv4Address("10.0.1.1")


class ArmedMesh(LinkedCores):
    """`method` is "lan", "route" or "redirect". Only OWNER has clients."""

    def __init__(self, method, clients):
        takes = (ip_network("10.0.1.0/24"),)
        addresses = {name: AddressSettings(own=(ADDRESS,) * (name == OWNER), takes=takes) for name in NAMES}
        super().__init__(NAMES, cost_ns=50_000, addresses=None if method == "redirect" else addresses)
        self.armed = {name: {} for name in NAMES}
        self.ranges = []
        """Gateway, client, first and last number of each SA that a kernel was given."""
        self.effects = []
        self.silent = set()
        self.delays_ns = Counter()
        """How long the answer to each kind of effect takes."""
        self.result = "forwarded"
        self.wait(0.1)
        for name in NAMES:
            here = (ADDRESS,) * (name == OWNER and method != "redirect")
            self.give(name, inputs.AddressesThere(here, (0,) * len(here), is_in_one_place=method == "lan"))
            self.give(name, inputs.ArmingPossible())
        self.wait(6)
        gateway = Endpoint(IPv4Address("10.0.0.1") if method == "redirect" else ADDRESS, 4500)
        draw, first = Random(1).randbytes, IPv4Address("10.9.0.1")
        self.states = dict(
            invent_client(index=index, client=Endpoint(first + index, 4500), gateway=gateway, draw=draw)
            for index in range(clients)
        )
        self._at = {state.ike_sa.remote: client for client, state in self.states.items()}
        for client, state in self.states.items():
            self.give(OWNER, inputs.ClientChanged(client, state))
            self.wait(0.0005)
        self.wait(2)
        self.effects.clear()

    def wait(self, seconds):
        for _ in self.run(for_ns=int(seconds * SECOND)):
            pass

    def wait_for(self, kind):
        """Run until a core emits this kind of effect, and return its name."""
        return next(s.name for s in self.run(for_ns=9 * SECOND) if kind in map(type, s.effects))

    def roam(self, endpoint):
        """Return another endpoint at which the same client answers."""
        elsewhere = Endpoint(endpoint.address + 2**16, endpoint.port)
        self._at[elsewhere] = self._at[endpoint]
        return elsewhere

    def status(self, name):
        return self.cores[name].status(now_ns=self.now_ns)

    def events(self):
        return Counter(each.event for _, each in self.effects if isinstance(each, do.Report))

    def named_in(self, kind):
        found = (each for _, each in self.effects if isinstance(each, kind))
        return [c for each in found for c in (each.clients if hasattr(each, "clients") else [each.client])]

    def _carry_out(self, name, effect, at_ns):
        super()._carry_out(name, effect, at_ns)
        self.effects.append((name, effect))
        if (answer := self._answer(name, effect)) is not None:
            self._put(name, answer, at_ns + self.delays_ns[type(effect)])

    def _answer(self, name, effect):
        match effect:
            case do.CheckClients():
                return inputs.ClientsChecked(tuple((client, "") for client, _ in effect.clients))
            case do.ArmClients():
                self.armed[name] |= {each.client: each for each in effect.clients}
                return inputs.ClientsArmed()
            case do.DisarmClients():
                for client in effect.clients:
                    self.armed[name].pop(client, None)
            case do.ForwardArmed():
                for client in effect.clients:
                    self._note_ranges(name, self.armed[name].pop(client))
                return inputs.ArmedForwarded(**{self.result: effect.clients})
            case do.InstallClient():
                self._note_ranges(name, effect)
                return inputs.ClientInstalled(effect.client, effect.epoch)
            case do.ActivateClient():
                return inputs.ClientActivated(effect.client, effect.epoch)
            case do.RemoveClient():
                return inputs.ClientRemoved(effect.client, effect.epoch)
            case do.TakeAddress():
                return inputs.AddressTaken(effect.address)
            case do.LeaveAddress():
                return inputs.AddressLeft(effect.address)
            case do.SendIke() if self._at[effect.destination] not in self.silent:
                return self._respond(effect)
        return None

    def _note_ranges(self, name, given):
        self.ranges += [(name, given.client, each.sent + 1, each.packet_limit) for each in given.numbers]

    def _respond(self, sent):
        if peek_header(sent.data).exchange == ExchangeType.IKE_SA_INIT:
            return ClientHeard(sent.destination, sent.source)
        keys = ike_keys_of(self.states[self._at[sent.destination]].ike_sa)
        request = open_message(sent.data, keys)
        response = Message(
            spi_i=request.spi_i,
            spi_r=request.spi_r,
            exchange=request.exchange,
            is_initiator=not request.is_initiator,
            is_response=True,
            message_id=request.message_id,
            payloads=request.payloads,
        )
        data = seal_message(response, keys, iv=self._random.randbytes(keys.suite.iv_bytes))
        return inputs.IkeReceived(sent.destination, sent.source, data)
