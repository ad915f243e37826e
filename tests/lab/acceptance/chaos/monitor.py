"""Reads the gateways' sessions, keys and health every few seconds, for what happens between the steps."""

import contextlib
import math
import threading
import time
from collections.abc import Mapping, Sequence

from tests.lab.acceptance.chaos import inventory
from tests.lab.acceptance.chaos.devices import Twins
from tests.lab.acceptance.chaos.lab import Lab
from tests.lab.acceptance.chaos.probes import Probes
from tests.lab.acceptance.chaos.record import Key, Lapse, Overstay, Record
from tests.lab.acceptance.chaos.timers import CHILD_SA, IKE_SA, listed_age_s
from tests.lab.acceptance.matrix.mesh import HEALTHY
from tests.lab.vici_client import Message, ViciError

INTERVAL_S = 2.0


class Monitor:
    """Adds to the record from `start` until `stop`."""

    def __init__(self, lab: Lab, clients: Mapping[str, Twins], record: Record, probes: Probes) -> None:
        self._lab, self._clients, self._record, self._probes = lab, clients, record, probes
        self._sas: Mapping[str, Sequence[tuple[object, Message]]] = {}
        self._overstays: dict[str, Overstay] = {}
        self._lapses: dict[str, Lapse] = {}
        self._logins_s: dict[str, float] = {}
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._error: Exception | None = None

    def start(self) -> None:
        if self._record.timers:
            self._thread.start()

    def stop(self) -> None:
        self._stopping.set()
        if self._thread.is_alive():
            self._thread.join()
        for name in list(self._lapses):
            self.note_recovery(name)
        if self._error:
            raise RuntimeError(f"the monitor has failed: {self._error!r}")

    def sessions(self, name: str) -> list[bool]:
        """Tell whether the mesh has a session of the client, and the control one of its twin."""
        return [bool(self._sas.get(each.name)) for each in self._clients[name]]

    def is_busy(self, name: str) -> bool:
        """Tell whether a gateway waits for a response of the client or its twin."""
        found = (sa for each in self._clients[name] for _, sa in self._sas.get(each.name, ()))
        return any("tasks-active" in sa for sa in found)

    def has_timed_out(self, name: str) -> bool:
        """Tell whether a client has been out of reach for longer than the timers of its keys allow."""
        return name in self._lapses

    def note_recovery(self, name: str) -> None:
        """A client is awake, and has kept its session or given it up."""
        if lapse := self._lapses.pop(name, None):
            lapse.ended_s = time.time()

    def _note_lapse(self, name: str) -> None:
        client, timers, now_s = self._clients[name].client, self._record.timers[name], time.time()
        has_request = any("tasks-active" in sa for _, sa in self._sas[client.name])
        if not (has_request or client.is_asleep) and client.habit == "talk":
            client.new_port_s = 0.0
        # A gateway learns a NAT's new port only from the client's traffic.
        away_s = [client.fell_asleep_s * client.is_asleep, client.new_port_s * has_request]
        if name in self._lapses or not any(away_s):
            return
        keys = [each for each in list(self._record.keys.values()) if each.client == name]
        # The newest keys come last. Each can be older than its first reading, and expire before the next.
        newest = {each.kind: each for each in keys}
        asleep_s = now_s + INTERVAL_S - min(filter(None, away_s))
        login_s = now_s + 2 * INTERVAL_S - self._logins_s.get(name, now_s)
        # A new owner's charon applies its own lifetimes, but only from the move on.
        running = [(kind, each.first_s, each.timers or timers) for kind, each in newest.items()]
        running += ((kind, *imported) for kind, each in newest.items() for imported in each.imports.items())
        last_sent_s = newest[IKE_SA].last_sent_s if IKE_SA in newest else self._lab.last_sent_s
        times = {"asleep_s": asleep_s, "login_s": login_s, "last_sent_s": last_sent_s}
        if timers.has_timed_out({}, **times) or any(
            each.has_timed_out({kind: now_s + 2 * INTERVAL_S - began_s}, **times)
            for kind, began_s, each in running
        ):
            self._lapses[name] = Lapse(name, now_s, math.inf)
            self._record.lapses.append(self._lapses[name])

    def _run(self) -> None:
        try:
            while not self._stopping.wait(INTERVAL_S):
                self._read_health()
                # A gateway can fail in the middle of a reading.
                with contextlib.suppress(OSError, ViciError):
                    self._read_sessions()
        except Exception as error:
            self._error = error

    def _read_health(self) -> None:
        at_s = time.time()
        for name, status in self._lab.statuses().items():
            if status.state != HEALTHY:
                self._record.ill_health.append((at_s, f"{name} is {status.state}: {status.text}"))

    def _read_sessions(self) -> None:
        hosts = list(filter(inventory.has_charon, (*self._lab.gateways, self._lab.control)))
        before_s = time.time()
        self._sas = inventory.ike_sas(hosts)
        for name, timers in self._record.timers.items():
            for _, sa in self._sas[self._clients[name].client.name]:
                self._note_keys(name, sa, before_s)
            self._note_overstay(name, before_s)
            if timers.reauth and name in self._probes.connected:
                self._follow_addresses(name)
            self._record.inner_addresses.setdefault(name, set()).add(self._clients[name].client.address)
            self._note_lapse(name)

    def _note_keys(self, name: str, sa: Message, before_s: float) -> None:
        """The capture shows the use of a CHILD_SA. An IKE_SA counts as used while charon leaves it alone."""
        keys, now_s = self._record.keys, time.time()
        ike_sa = keys.setdefault(sa["initiator-spi"], Key(name, IKE_SA, now_s))
        self._note_timers(ike_sa, sa)
        if (age_s := listed_age_s(sa)) is not None and age_s <= 2 * INTERVAL_S:
            ike_sa.last_sent_s = min(ike_sa.last_sent_s, self._lab.last_sent_s)
        if "initiator" not in sa:
            # After its own rekey, a gateway counts as the initiator.
            self._logins_s[name] = max(ike_sa.first_s, self._logins_s.get(name, 0))
        if sa["state"] == "ESTABLISHED" and "tasks-active" not in sa:
            ike_sa.used_s = before_s
        for child in sa.get("child-sas", {}).values():
            if "spi-out" in child:
                self._note_timers(keys.setdefault(child["spi-out"], Key(name, CHILD_SA, now_s)), child)

    def _note_timers(self, key: Key, sa: Message) -> None:
        if key.client in self._record.edited and (age_s := listed_age_s(sa)) is not None:
            timers, began_s = self._record.timers[key.client].as_listed(key.kind, sa), time.time() - age_s
            key.timers = key.timers or timers
            is_imported = began_s > max(key.imports, default=key.first_s) + INTERVAL_S
            if is_imported and timers != key.timers:
                key.imports[began_s] = timers

    def _note_overstay(self, name: str, at_s: float) -> None:
        """A client can be in no charon while it moves, so only its twin's return ends an overstay."""
        _, has_twin = self.sessions(name)
        if has_twin or name in self._probes.connected:
            self._overstays.pop(name, None)
            return
        overstay = self._overstays.setdefault(name, Overstay(name, at_s, -math.inf))
        # A newer IKE_SA is of a client that is connecting again, a moment before its twin.
        keys = (
            self._record.keys[sa["initiator-spi"]] for _, sa in self._sas[self._clients[name].client.name]
        )
        if any(each.first_s < overstay.twin_gone_s for each in keys):
            if overstay.seen_s < overstay.twin_gone_s:
                self._record.overstays.append(overstay)
            overstay.seen_s = at_s

    def _follow_addresses(self, name: str) -> None:
        """A timed reauthentication can change the virtual IP."""
        for device in self._clients[name]:
            if (tunnel := device.tunnel()) and tunnel.inner_address:
                device.address = tunnel.inner_address
