"""What the model's charon does to one client, without gossipsa."""

from gossipsa.backends.kernel.client_sas import client_sas
from gossipsa.identifiers import BOOT_ID_BYTES, BootId
from sim.engine.observations import ClientForgotten, Milestone, MilestoneReached, Observation
from sim.engine.virtual_clock import SECOND_NS
from sim.timers.lifetimes import parse_lifetimes
from sim.timers.plain import PlainCluster
from sim.world.cluster import ClusterSettings
from sim.world.habits import Lull, Quirk
from sim.world.host import Host

GONE = "gone"


class _Log:
    observes = (MilestoneReached, ClientForgotten)

    def __init__(self, host: Host) -> None:
        self.events: list[tuple[float, str]] = []
        self._host, self._start_ns = host, host.clock.now_ns

    def observe(self, observation: Observation) -> None:
        at_s = round((self._host.clock.now_ns - self._start_ns) / SECOND_NS, 1)
        if not isinstance(observation, MilestoneReached):
            self.events.append((at_s, GONE))
        elif observation.node == self._host.name and observation.milestone is not Milestone.SA_NEGOTIATED:
            self.events.append((at_s, observation.milestone.value))

    def sample(self) -> None:
        """Only observations are logged."""

    def settle(self) -> None:
        """Only observations are logged."""


def predict(
    settings: str,
    *,
    until_s: float,
    idle_from_s: float | None = None,
    silent_from_s: float | None = None,
    away_s: tuple[float, float] | None = None,
    is_behind_nat: bool = False,
    seed: int = 0,
) -> list[tuple[float, str]]:
    """Return the gateway's milestones and `GONE`, in seconds since the client connected.

    The client starts no exchange, and has traffic both ways until it is idle or silent.

    Args:
        settings: as in a schedule's `lifetimes` entry.
        silent_from_s: from then on, the client sends nothing and answers nothing.
        away_s: when the IKE_SA is removed by an HA message, and when it is imported and activated again.
    """
    quirks = (Quirk.HOST, Quirk.NO_DPD, *((Quirk.NAT,) if is_behind_nat else ()))
    cluster = PlainCluster(
        ClusterSettings(
            gateways=1,
            clients=1,
            packet_interval_ns=SECOND_NS // 2,
            quirks=tuple(("c1", each) for each in quirks),
            lifetimes={"c1": parse_lifetimes(settings.split())},
            own_lifetimes={"c1": parse_lifetimes(("rekey_time=0", "child.rekey_time=0"))},
        ),
        seed=seed,
    )
    host, clock = cluster.hosts["g1"], cluster.clock
    host.power_on()
    cluster.watchers.append(log := _Log(host))
    client = cluster.connect("c1", 1, host)
    if idle_from_s is not None:
        clock.after(int(idle_from_s * SECOND_NS), lambda: client.begin_lull(Lull.IDLE))
    if silent_from_s is not None:
        clock.after(int(silent_from_s * SECOND_NS), lambda: client.begin_lull(Lull.SLEEP))
    if away_s is not None:
        clock.after(int(away_s[0] * SECOND_NS), lambda: _remove_for(host, away_s[1] - away_s[0]))
    cluster.run_for(int(until_s * SECOND_NS))
    return [each for each in log.events if each[0]]


def _remove_for(host: Host, seconds: float) -> None:
    daemon = host.ike_daemon
    assert daemon is not None
    (known,) = daemon
    host.kernel.delete_sas([sa.id for sa in client_sas(known.state)])
    daemon.forget(known)

    def put_back() -> None:
        boot = BootId(bytes(BOOT_ID_BYTES))
        added = daemon.import_client(known.client, known.state, is_passive=True, follower=boot)
        host.kernel.add_sas(client_sas(known.state))
        added.session.activate(known.state.ike_sa.message_id_initiator)

    host.clock.after(int(seconds * SECOND_NS), put_back)
