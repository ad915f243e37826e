"""The lease task of one gateway, with real files and a real core, beside a model of charon's pools."""

from ipaddress import ip_address
from types import SimpleNamespace

import trio
import trio.testing
from msgspec.structs import replace

from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.core.model.effects import HeardFromGateway
from gossipsa.core.model.inputs import ClientChanged
from gossipsa.core.model.replication_messages import RecordCopy
from gossipsa.core.model.settings import AddressSettings
from gossipsa.daemon.features.leases.exchange import Exchange
from gossipsa.daemon.features.leases.ledger import Range
from gossipsa.daemon.features.leases.task import LeasesTask
from gossipsa.errors import IkeDaemonError
from gossipsa.ipsec.security_association import Identity
from tests.core.failover.one_gateway import ME, OWNER, record_of, state_of
from tests.daemon.doctor.test_mesh_checks import STATUS
from tests.daemon.features.leases.memory_pool import MemoryPool
from tests.hostile.rig import Rig

POOL = Range(ip_address("10.99.0.1"), 100)
SWANCTL = "connections { net { pools = staff } }\npools { staff { addrs = 10.99.0.1-10.99.0.100 } }\n"


def user(number):
    return Identity(2, b"user%d" % number)


def client(number, offset, owner=ME, **ike_sa):
    fields = {"remote_identity": user(number), "virtual_addresses": (POOL.first + offset,), **ike_sa}
    return record_of(owner, client=number.to_bytes(16), state=state_of(number, **fields))


def _first(pool):
    return ip_address("10.98.0.1") if pool == "spare" else POOL.first


class Charon:
    """Stands for the adapter, its follower, client table, VICI session and placeholders."""

    def __init__(self):
        self.by_address = SimpleNamespace(
            keys=lambda: self._by_address().keys(), of=lambda packed: self._by_address().get(packed, ())
        )
        self.follower = self.table = self.session = self.commands = self
        self.is_up, self.began_s, self.plugins = True, trio.current_time(), {"ha"}
        self.connections = {"net": SimpleNamespace(children={}, local_addresses=())}
        self.pools = {"staff": MemoryPool(POOL.size)}
        self.states, self.deleted, self.disconnects, self.refuses = {}, [], 0, False
        self.clients, self.serves = self.states.keys, self.states.__contains__
        self.state = self.ike_sa_of = self.states.get

    async def request(self, command, _=None):
        return {
            name: {
                "base": str(_first(name)),
                "size": str(pool.size),
                "online": str(len(pool.online)),
                "offline": str(pool.unused - len(pool.online)),
            }
            for name, pool in self.pools.items()
            if command == "get-pools"
        }

    def _by_address(self):
        found = {}
        for client, state in self.states.items():
            for address in state.ike_sa.virtual_addresses:
                found.setdefault(address.packed, []).append(client)
        return found

    async def delete_ike_sa(self, client, reason):
        self._check()
        self.deleted.append(client)

    def use(self, session):
        self.used = session

    async def disconnect(self):
        self.disconnects += 1

    async def take(self, pool, lessee, *, version, count):
        self._check()
        offsets = [self.pools[pool].acquire(lessee) for _ in range(count)]
        return [_first(pool) + each for each in offsets if each is not None]

    async def give(self, pool, leases):
        for lessee, addresses in leases.items():
            for each in addresses:
                self.pools[pool].release(int(each) - int(_first(pool)), lessee)

    def _check(self):
        assert self.used is self.session
        if self.refuses:
            raise IkeDaemonError("refused")


class OneHost:
    """Needs trio's mock clock. `rules` has what was given to nft."""

    def __init__(self, directory, monkeypatch):
        self.directory, self.rules, self.reports, self.attached = directory, [], [], {}
        self.missing = {}
        self.charon, self.rig = Charon(), Rig(others=())
        self.parts = self.rig.core._clients._parts
        self.owned = SimpleNamespace(has_settled=True, attach=self._attach)
        monkeypatch.setenv("STRONGSWAN_CONF", str(directory / "strongswan.conf"))
        monkeypatch.setenv("SWANCTL_DIR", str(directory))
        monkeypatch.setattr("gossipsa.daemon.features.leases.gate.load_nftables", self._load)
        monkeypatch.setattr("gossipsa.daemon.features.leases.gate.udp_listeners", tuple)
        monkeypatch.setattr("gossipsa.daemon.features.leases.host.Placeholders", lambda *_: self.charon)
        # The mock clock would jump while a thread works.
        monkeypatch.setattr(trio.to_thread, "run_sync", _without_thread)
        self.write(SWANCTL)
        self.start()

    def write(self, text, name="swanctl.conf"):
        (self.directory / name).write_text(text)

    def start(self, addresses=None, **settings):
        """Start another instance of the daemon."""
        configuration = SimpleNamespace(
            gateway=replace(self.rig.settings, addresses=addresses or AddressSettings()),
            state_directory=self.directory,
            admin_socket=self.directory / "admin",
            ike_probe_port=500,
        )
        daemon = SimpleNamespace(
            configuration=lambda: configuration,
            inspection=self.rig.core.inspection,
            owned=self.owned,
            report=self.reports.append,
            tell=self._tell,
            missing_gateways=lambda: self.missing,
            is_being_removed=lambda: False,
            note_removal=self.missing.pop,
        )
        settings = {"vici_path": self.directory / "vici", "reserve_leases": True, **settings}
        self.task = LeasesTask(daemon, self.charon, CharonSettings(**settings))
        self.host = self.charon.leases

    def restart_charon(self):
        self.write("", "vici")
        self.charon.pools, self.charon.began_s = {"staff": MemoryPool(POOL.size)}, trio.current_time()

    @property
    def ledger(self):
        return self.host.keepers["staff"].ledger

    @property
    def is_closed(self):
        return bool(self.rules) and "drop" in self.rules[-1]

    def status(self):
        return self.task.add_status(STATUS).pools[0]

    async def round(self, after_s=0):
        await trio.sleep(after_s)
        await self.task._round(self.charon)

    async def settle(self):
        await self.round()
        await self.round(2)

    def connect(self, number):
        return self.serve(client(number, self.charon.pools["staff"].acquire(user(number))))

    def serve(self, record):
        self.charon.states[record.client] = record.state
        self.parts.contexts.own(record)
        self.task.follow(ClientChanged(client=record.client, state=record.state))
        return record

    def keep_copy(self, number, offset):
        self.parts.store.put(RecordCopy(record=client(number, offset, OWNER)))

    async def _tell(self, said):
        self.said = said

    async def _attach(self, client, name, value):
        self.attached[client] = name

    async def _load(self, rules):
        self.rules.append(rules)
        return ""


async def _without_thread(function, *arguments, **_):
    await trio.lowlevel.checkpoint()
    return function(*arguments)


def add_peer(gateway, nursery, share):
    """`share` returns the answer of the gateway z, or None if the question is lost."""

    async def to_us(said):
        gateway.host.exchange.hear(HeardFromGateway(sender="z", message=said.message))

    async def to_peer(said):
        if share() is not None:
            peer.hear(HeardFromGateway(sender=gateway.host.name, message=said.message))

    peer = Exchange(lambda _: share(), to_us)
    nursery.start_soon(peer.answer)
    gateway.host.exchange._tell, gateway.host.absences.live = to_peer, lambda: {"z"}
