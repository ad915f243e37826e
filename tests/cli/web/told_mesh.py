"""A mesh as its gateways would tell of it: answers of an admin socket, without any daemon."""

import time
from typing import Any

import msgspec

from gossipsa.daemon.features.history.entries import with_last_entries
from gossipsa.findings import Check, warning
from gossipsa.status import (
    AddressStatus,
    ClientCourse,
    ClientExplanation,
    ClientStatus,
    CopyStatus,
    Failover,
    GatewayStatus,
    Happening,
    IdentityStatus,
    MemberStatus,
    Rehearsal,
    TakeoverAccount,
    TakeoverMoment,
    Unserved,
    UnservedClient,
)
from gossipsa.wire.handshake import LEVEL

NAMES = ("amsterdam", "brussels", "copenhagen", "dublin", "edinburgh")
HOSTILE = "<img src=x onerror=alert(1)>"
"""An identity that a client may choose."""
_YEAR_S = 365 * 86_400


class ToldMesh:
    """Each gateway serves as many clients.

    Args:
        dead: names of gateways that are dead.
        held: clients of the first dead gateway that did not answer.
        findings: every gateway reports the same warning.
        sites: how many there are; 0 for one a gateway.
    """

    def __init__(
        self,
        *,
        names: tuple[str, ...] = NAMES,
        clients: int = 40,
        dead: tuple[str, ...] = (),
        held: int = 0,
        findings: bool = False,
        sites: int = 0,
    ) -> None:
        self.sites = sites
        self.names, self.clients, self.dead, self.held, self.findings = names, clients, dead, held, findings
        self.alive = tuple(name for name in names if name not in dead)
        self.entries = [
            Failover(
                time=time.time() - 49.6,
                duration_s=1.04,
                planned=False,
                cause="stopped answering",
                gateway=gateway,
                to=dict.fromkeys(self.alive, clients // len(self.alive)),
                addresses=(),
                moved=clients - held,
                lost=held,
                lost_is_complete=True,
                unconfirmed=0,
            )
            for gateway in dead
        ]

    def ask(self, op: str, **arguments: Any) -> dict[str, Any]:
        """As over the admin socket of the first living gateway."""
        if op == "history":
            return {"entries": msgspec.to_builtins(self.entries)}
        if op == "status":
            status = msgspec.structs.replace(self.status(self.alive[0]), clients=self._clients())
            told: Any = msgspec.to_builtins(status)
            return told
        return {"answers": {name: self._answer(name, op, **arguments) for name in self.alive}}

    def _answer(self, name: str, op: str, about: str = "", since: dict[str, int] | None = None) -> object:
        match op:
            case "members":
                answer: object = with_last_entries(self.status(name), self.entries)
            case "unserved":
                answer = self._unserved(name)
            case "takeovers":
                answer = {"takeovers": self._takeovers(name)}
            case "events":
                fresh = [event for event in self._events(name) if event.number > (since or {}).get(name, 0)]
                answer = {"boot": name, "events": fresh}
            case _:
                answer = {"clients": self._explain(name, about)}
        return msgspec.to_builtins(answer)

    def status(self, name: str) -> GatewayStatus:
        taken = self.clients * len(self.dead) // len(self.alive)
        clients = self.clients + taken
        finding = warning(Check.CLOCK, "the clock is not synchronised (NTP)", "run `chronyd`")
        standbys = [other for other in self.alive if other != name][:2]
        carried = dict(zip(standbys, (clients - clients // 3, clients // 3), strict=True))
        return GatewayStatus(
            name=name,
            boot="00" * 16,
            identity=IdentityStatus(
                mesh="example",
                site=self._site(name),
                zone="",
                serial="00",
                ends_s=_YEAR_S,
                ends_in_s=_YEAR_S,
                trust_version=1,
            ),
            members=tuple(self._member(name, other) for other in self.names if other != name),
            clients=(),
            copies={"2": clients - 3, "1": 3},
            roles={"owner": clients, "replica": 2 * clients},
            counts={},
            version="0.3.0",
            rehearsal=Rehearsal(gateway=name, clients=clients, carried=carried, left={}),
            findings=(finding,) if self.findings else (),
            addresses=(
                AddressStatus(
                    address="192.0.2.100", home=self.alive[0], holder=self.alive[0], takers=self.alive[1:]
                ),
            ),
        )

    def _site(self, name: str) -> str:
        return f"site {self.names.index(name) % self.sites + 1}" if self.sites else name

    def _member(self, own: str, name: str) -> MemberStatus:
        distance = 3.0 + 7.5 * abs(self.names.index(own) - self.names.index(name))
        return MemberStatus(
            name=name,
            state="failed" if name in self.dead else "alive",
            boot="00" * 16,
            incarnation=0,
            round_trip_ms=distance,
            heard_ms_ago=1.0,
            site=self._site(name),
            zone="",
            address=f"192.0.2.{10 + self.names.index(name)}:7946",
            level=LEVEL,
        )

    def _clients(self) -> tuple[ClientStatus, ...]:
        return tuple(
            ClientStatus(
                client=f"{number:032x}",
                role="owner",
                owner=self.alive[number % len(self.alive)],
                epoch="1.00",
                sequence=1,
                remote=f"198.51.100.{number % 250}:4500",
                virtual_addresses=(f"10.1.{number // 250}.{number % 250}",),
                children=1,
                replicas=self.alive[1:3],
                acknowledged=2,
                identity=HOSTILE if number == 7 else f"client-{number:04}@example.org",
                movable=number % 50 != 0,
                refusals={} if number % 50 else {self.alive[1]: "ppk: a post-quantum preshared key"},
            )
            for number in range(self.clients * len(self.names))
        )

    def _unserved(self, name: str) -> Unserved:
        if not self.held or name != self.alive[0]:
            return Unserved(counts={}, clients=())
        clients = tuple(
            UnservedClient(
                client=f"{number:032x}",
                identity=HOSTILE if number == 0 else f"client-{number:04}@example.org",
                remote="198.51.100.7:4500",
                owner=self.dead[0],
                why="silent",
            )
            for number in range(self.held)
        )
        return Unserved(counts={self.dead[0]: {"silent": self.held}}, clients=clients)

    def _takeovers(self, name: str) -> list[TakeoverAccount]:
        accounts = []
        for gateway in self.dead:
            own = [number for number in range(self.clients) if self.alive[number % len(self.alive)] == name]
            courses = [
                ClientCourse(
                    f"{number:012x}",
                    49.0 - number / 100,
                    None if number < self.held else 48.95 - number / 100,
                    45.0 if number < self.held else None,
                )
                for number in own
            ]
            moments = [("gateway-suspected", 49.6), ("gateway-failed", 49.2), ("takeover-begun", 49.1)]
            accounts.append(
                TakeoverAccount(
                    takeover=f"{gateway}-00000000-0",
                    gateway=gateway,
                    own=name,
                    moments=tuple(
                        TakeoverMoment(ago_s=ago_s, event=event, count=len(own)) for event, ago_s in moments
                    ),
                    clients=tuple(courses),
                )
            )
        return accounts

    def _events(self, name: str) -> list[Happening]:
        events = [Happening(number=1, ago_s=600.0, event="daemon-started", own=name)]
        for gateway in self.dead:
            takeover = f"{gateway}-00000000-0"
            events += [
                Happening(
                    number=2, ago_s=49.2, event="gateway-failed", own=name, gateway=gateway, takeover=takeover
                ),
                Happening(
                    number=3,
                    ago_s=45.0,
                    event="client-silent",
                    own=name,
                    gateway=gateway,
                    client="00" * 16,
                    identity=HOSTILE,
                ),
                Happening(number=4, ago_s=44.0, event="client-activated", own=name, client="01" * 16),
                Happening(
                    number=5,
                    ago_s=43.0,
                    event="replicas-chosen",
                    own=name,
                    detail="replicas changed for 9 shards; now: dublin",
                ),
            ]
        return events

    def _explain(self, name: str, about: str) -> list[ClientExplanation]:
        found = [
            it for it in self._clients() if about in (it.identity, it.client, it.remote.partition(":")[0])
        ]
        return [
            ClientExplanation(
                own=name,
                names=(client.identity, *client.virtual_addresses, client.remote),
                status=client,
                since_s=4_000.0,
                copies=(CopyStatus(gateway=self.alive[1], usable=True),),
                taker=self.alive[1],
                history=(Happening(number=1, ago_s=4_000.0, event="client-connected", own=name),),
            )
            for client in found
            if client.owner == name
        ]
