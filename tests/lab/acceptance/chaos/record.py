"""What was observed during one history. Times are in seconds of the wall clock."""

import dataclasses
import math
from collections.abc import Sequence

from tests.lab.acceptance.chaos.history import Step
from tests.lab.acceptance.chaos.predictions import Prediction, Result
from tests.lab.acceptance.chaos.timers import LAST_RETRANSMISSION_S, Timers
from tests.lab.acceptance.matrix.mesh import Status

HISTORY_FILE, SHORT_FILE, RECORD_FILE = "played.history", "short.history", "record.json"


@dataclasses.dataclass(frozen=True)
class Finding:
    at_s: float
    text: str
    clients: Sequence[str] = ()
    limit: str = ""
    """The limit in docs/internals/chaos.md that explains it. Without one, it is a violation."""
    is_missed_time: bool = False


@dataclasses.dataclass
class Key:
    """An IKE_SA, or a gateway's outbound SA. It is no younger than its first sighting."""

    client: str
    kind: str
    first_s: float
    used_s: float = 0.0
    """When a gateway last used it."""
    timers: Timers | None = None
    """After an edit of its client's lifetimes: those that it was negotiated with."""
    imports: dict[float, Timers] = dataclasses.field(default_factory=dict)
    """The other lifetimes that gateways have given it since, by when those began."""
    last_sent_s: float = LAST_RETRANSMISSION_S
    """When charon sends a request on an IKE_SA for the last time."""


@dataclasses.dataclass
class Overstay:
    """The mesh has a session of a client that has gone, and the control has none of its twin."""

    client: str
    twin_gone_s: float
    seen_s: float


@dataclasses.dataclass
class Lapse:
    """From when a client has been out of reach for longer than its keys' timers allow, until it recovers."""

    client: str
    began_s: float
    ended_s: float


@dataclasses.dataclass
class Watch:
    """A wait for the gateways to report an outage."""

    senders: list[str]
    """The talking clients of the gateway concerned."""
    began_s: float
    ended_s: float = 0.0
    is_reported: bool = False
    text: str = ""


@dataclasses.dataclass
class Answers:
    """What the gateways said during a mistake, and what the operator did."""

    struck: list[str] = dataclasses.field(default_factory=list)
    """The clients whose traffic the operator has cut."""
    returns_s: float = 0.0
    """When that traffic must be back."""
    watches: list[Watch] = dataclasses.field(default_factory=list)
    is_safe: bool = False
    text: str = ""
    """The owner's answer to `status --safe-to-stop`."""
    is_healthy: bool = False
    """Whether any gateway reported health afterwards."""
    stop_began_s: float = 0.0
    stop_ended_s: float = 0.0
    rescued: list[str] = dataclasses.field(default_factory=list)
    """The clients of the owner, if it was stopped because that was called safe."""
    is_turned_away: bool = False
    """Whether a new client got no service after such a stop."""


@dataclasses.dataclass
class Played:
    """A step with its times. A fault ends when its repair does."""

    step: Step
    began_s: float
    ended_s: float = 0.0
    failed: list[str] = dataclasses.field(default_factory=list)
    """The clients whose action failed, although that of their twins succeeded."""
    failed_for_twin: list[str] = dataclasses.field(default_factory=list)
    failed_for_both: list[str] = dataclasses.field(default_factory=list)
    unfinished: list[str] = dataclasses.field(default_factory=list)
    """The failed clients whose handshake a gateway began, and that still waited for an IKE_AUTH response."""
    renumbered: list[str] = dataclasses.field(default_factory=list)
    """The clients that got another virtual IP when they reauthenticated, unlike their twins."""
    position: int = 0
    """How many steps of the history had begun."""
    struck_s: float = 0.0
    """Of a fault: when it was in place."""
    restarted_s: float = 0.0
    """Of a fault that kills gossipsa on the target of a move: when systemd had started it again."""
    spared: list[str] = dataclasses.field(default_factory=list)
    """Of a fault: the clients of the gateways that it does not strike."""
    meets: Played | None = None
    """Of a fault: the action that began with it."""
    responses_s: dict[str, list[float]] = dataclasses.field(default_factory=dict)
    """Of that action: when the capture shows an IKE response to each of its clients."""
    revealed_s: dict[str, float] = dataclasses.field(default_factory=dict)
    """Of `new-port`: when the capture shows each client's next ESP or IKE packet."""
    prediction: Prediction | None = None
    result: Result | None = None
    """Of a fault after `predict`."""
    is_turned_away: bool = False
    """Of a newcomer: whether it got no session, or no traffic."""
    answers: Answers | None = None
    """Of a mistake."""
    set_back: dict[str, str] = dataclasses.field(default_factory=dict)
    """Of `set-back`: the client of each SPI whose counter it has lowered."""
    unreported: list[str] = dataclasses.field(default_factory=list)
    """Of `set-back`: its sleepers, if all gateways report health afterwards."""
    missing_report: str = ""
    """Of a nuisance: the words that a status should have shown, and none did."""


@dataclasses.dataclass(frozen=True)
class Lag:
    """A client's outage in one direction. Only the time in which its twin had traffic counts."""

    client: str
    direction: str
    began_s: float
    ended_s: float
    behind_s: float
    has_ended: bool = True
    """Whether a later probe arrived."""


@dataclasses.dataclass(frozen=True)
class Session:
    """A client's own view of its session."""

    gateway: str
    virtual_ip: str


@dataclasses.dataclass(frozen=True)
class Served:
    ike_sas: int
    has_esp: bool


@dataclasses.dataclass(frozen=True, kw_only=True)
class ClientView:
    expected: Session | None
    """The session as the client connected, unless the history has ended it."""
    actual: Session | None
    twin_has_session: bool
    served: tuple[Served, Served] | None = None
    """What the mesh has of the client, and the control of its twin. Not read during a fault."""
    is_protected: bool = False
    lacks_virtual_ip: bool = False
    """Whether it is shown as protected, but not with the virtual IP that it has."""
    keeps_unknown_keys: bool = False
    """Whether it refuses rekeys, and all daemons have just lost its keys."""
    is_left_to_timers: bool = False
    """Whether its timers may have ended its session or its twin's. `aging.py` judges one that stays."""

    @property
    def agrees(self) -> bool:
        """Whether the mesh treats the client as the control treats its twin."""
        if self.served is None or self.is_left_to_timers:
            return True
        own, twin = self.served
        if self.expected:
            is_served = 1 <= own.ike_sas <= max(1, twin.ike_sas) and own.has_esp
            return is_served and (self.is_protected or self.keeps_unknown_keys)
        return own.ike_sas <= twin.ike_sas and own.has_esp <= twin.has_esp


@dataclasses.dataclass(frozen=True, kw_only=True)
class Check:
    at_s: float
    faults: list[str]
    """The cells that have struck and are not repaired."""
    is_ready: bool
    status: dict[str, Status]
    clients: dict[str, ClientView]


@dataclasses.dataclass(kw_only=True)
class Record:
    is_timed: bool = True
    is_redirected: bool = False
    """Whether the mesh moves its clients by redirect."""
    is_routed: bool = False
    """Whether its service addresses move by routing."""
    has_ha_pools: bool = False
    """Whether the first gateway's pools are in charon's `ha` plugin."""
    steps: list[Played] = dataclasses.field(default_factory=list)
    checks: list[Check] = dataclasses.field(default_factory=list)
    lags: list[Lag] = dataclasses.field(default_factory=list)
    error: str = ""
    """Why the history did not reach its end."""
    uncompared: list[str] = dataclasses.field(default_factory=list)
    """Clients that had no traffic in the end, and whose twins had none either."""
    broken_downloads: list[str] = dataclasses.field(default_factory=list)
    leftovers: dict[str, int] = dataclasses.field(default_factory=dict)
    """What the gateways still had after all clients had left."""
    clear_text: dict[str, list[float]] = dataclasses.field(default_factory=dict)
    """When each kind of unencrypted packet was seen."""
    retransmissions_s: dict[str, list[float]] = dataclasses.field(default_factory=dict)
    """When the capture shows that each client repeated an IKE request."""
    gateway_retransmissions_s: dict[str, list[float]] = dataclasses.field(default_factory=dict)
    """When it shows that a gateway repeated one to each client."""
    silences_s: dict[str, list[tuple[float, float]]] = dataclasses.field(default_factory=dict)
    """When it shows that each client sent nothing for more than a second, not even a NAT keepalive."""
    libreswan_rekeys_s: dict[str, list[float]] = dataclasses.field(default_factory=dict)
    """When it shows that each Libreswan client answered a gateway's rekey."""
    incidents: list[tuple[float, str]] = dataclasses.field(default_factory=list)
    """The crashes in the gateways' journals that the history did not cause."""
    alarms: list[tuple[float, str]] = dataclasses.field(default_factory=list)
    """Each `client-not-served` in those journals."""
    names: dict[str, str] = dataclasses.field(default_factory=dict)
    """The client for each ID that the gateways have shown at a check, or around an injected corruption."""
    timers: dict[str, Timers] = dataclasses.field(default_factory=dict)
    edited: set[str] = dataclasses.field(default_factory=set)
    """The clients whose lifetimes the history changes."""
    """Of the clients that have any. Only then does the monitor run."""
    keys: dict[str, Key] = dataclasses.field(default_factory=dict)
    """By their SPIs, from the monitor and the capture."""
    overstays: list[Overstay] = dataclasses.field(default_factory=list)
    moves_s: dict[str, list[float]] = dataclasses.field(default_factory=dict)
    """When the journals show that each client with timers was moved or reclaimed."""
    lapses: list[Lapse] = dataclasses.field(default_factory=list)
    inner_addresses: dict[str, set[str]] = dataclasses.field(default_factory=dict)
    """Those that each client with timers has had."""
    ill_health: list[tuple[float, str]] = dataclasses.field(default_factory=list)
    """Each of the monitor's readings in which a gateway was not healthy."""
    unasked: list[tuple[float, str]] = dataclasses.field(default_factory=list)
    """The moves and repairs in the journals while the monitor ran."""
    handshakes_s: dict[str, list[float]] = dataclasses.field(default_factory=dict)
    """When the capture shows an IKE_SA_INIT to or from each client that reauthenticates on a timer."""
    esp_packets: int = 0
    repeated_sequence_numbers: int = 0

    def timers_of(self, key: Key) -> Timers | None:
        """Return None if they are unknown, as for an edited client's key that was gone before a reading."""
        return key.timers if key.client in self.edited else self.timers.get(key.client)

    def interval_s(self, client: str) -> float:
        """Return how long a gateway may leave a silent client alone, with its latest keys."""
        latest = {
            each.kind: each for each in list(self.keys.values()) if each.client == client and each.timers
        }
        due_s = (each.timers.due_s(kind) for kind, each in latest.items())
        return max(self.timers[client].interval_s, min(filter(math.isfinite, due_s), default=0))
