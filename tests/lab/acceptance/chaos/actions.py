"""Carries out the actions of a history, each on a client and on its twin."""

import contextlib
import time
from collections.abc import Callable, Mapping, Sequence

from tests.lab.acceptance.chaos import inventory
from tests.lab.acceptance.chaos.allowances import CORRUPTED_S, NEW_KEY_S
from tests.lab.acceptance.chaos.corruption import corrupt, set_back
from tests.lab.acceptance.chaos.devices import NAT_PORTS, Device, Tunnel, Twins
from tests.lab.acceptance.chaos.history import EXCHANGES, EXPULSIONS, GATEWAY_REKEYS, HABITS
from tests.lab.acceptance.chaos.lab import Lab
from tests.lab.acceptance.chaos.probes import Probes
from tests.lab.acceptance.chaos.record import Played
from tests.lab.acceptance.chaos.router import forget_mapping, lose_next_ike
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.matrix.mesh import HEALTHY, ask_status, comes_true
from tests.lab.vici_client import ViciError

_EXCHANGE_S = 28.0
"""Covers three retransmissions, or charon's second try after a TEMPORARY_FAILURE."""
_REFUSAL_S = 2.0
_IN_FLIGHT_S = 0.3
_HANDSHAKES = ("connect", "reauth")
_ENDS = (*_HANDSHAKES, "disconnect", "vanish", "terminate", "remove-user", *EXPULSIONS)
_NOTICED_S = 6.0
"""Covers one retransmission of a DELETE."""
_DRAIN_BEGINS_S, _IN_DRAIN_S = 20.0, 0.01
"""A drain of a few clients takes a tenth of a second."""


class Actions:
    """An action is prepared, begun and finished. Its clients can begin one by one, while a fault strikes."""

    def __init__(self, lab: Lab, clients: Mapping[str, Twins], probes: Probes) -> None:
        self._lab, self._clients, self._probes = lab, clients, probes
        self._before: dict[Device, Tunnel | None] = {}
        self._failed: list[Device] = []
        self._set_back_spis: dict[str, str] = {}

    def take(self, played: Played) -> None:
        self.prepare(played)
        self.begin(played.step.verb, played.step.arguments)
        self.finish(played)

    def prepare(self, played: Played) -> None:
        verb, names = played.step.verb, played.step.arguments
        if verb in (*HABITS, "sleep", "download"):
            self._probes.end_downloads(names)
        if verb in _ENDS:
            self._stop_probing(names)
        if verb == "connect":
            for device in self._devices(names):
                device.disconnect()
                device.new_port_s = 0.0
        self._before = {
            each: each.tunnel()
            for each in self._devices(names)
            if verb in (*EXCHANGES, *GATEWAY_REKEYS) and not each.is_asleep
        }
        self._failed = []

    def _stop_probing(self, names: Sequence[str]) -> None:
        """End the traffic of clients whose sessions are about to end."""
        self._probes.end_downloads(names)
        self._set_connected(self._probes.connected - set(names))
        time.sleep(_IN_FLIGHT_S)

    def begin(self, verb: str, names: Sequence[str]) -> None:
        if verb not in (*HABITS, *EXCHANGES):
            getattr(self, f"_{verb.replace('-', '_')}")(self._devices(names))
            return
        for device in self._devices(names):
            if verb in HABITS:
                device.habit = verb
            elif verb == "roam":
                device.roam()
            else:
                device.request(verb)
                if verb in _HANDSHAKES and len(names) > 1:
                    # Handshakes cost the clients as much of the lab's one processor as the gateways.
                    time.sleep(0.15)

    def finish(self, played: Played) -> None:
        verb, names = played.step.verb, played.step.arguments
        self._see_off([each for each in self._devices(names) if each.is_expelled and not each.is_asleep])
        if verb == "disconnect":
            # The DELETE waits behind a request whose response was lost. The next check judges the result.
            _failing(
                [each for each in self._devices(names) if not each.is_asleep], lambda it: not it.tunnel()
            )
        if verb == "set-back":
            played.set_back = self._set_back_spis
            if all(each.state == HEALTHY for each in self._lab.statuses().values()):
                played.unreported = [name for name in names if self._clients[name].client.is_asleep]
        failed = self._failed + _failing(list(self._before), lambda each: self._is_done(verb, each))
        for name in names:
            client, twin = self._clients[name]
            if client in failed:
                (played.failed_for_both if twin in failed else played.failed).append(name)
            elif verb in _HANDSHAKES and twin not in failed:
                if [_take_address(client), _take_address(twin)] == [True, False] and verb == "reauth":
                    played.renumbered.append(name)
                self._set_connected(self._probes.connected | {name})
            elif twin in failed:
                played.failed_for_twin.append(name)
        played.ended_s = time.time()

    def _devices(self, names: Sequence[str]) -> list[Device]:
        return [device for name in names for device in self._clients[name]]

    def _set_connected(self, names: set[str]) -> None:
        self._probes.connected = names
        self._lab.clients = [self._clients[name].client for name in sorted(names)]

    def _is_done(self, verb: str, device: Device) -> bool:
        before, now = self._before[device], device.tunnel()
        if not now or now.is_busy or not now.children:
            return False
        if verb == "roam":
            return now.outer_address == device.line.address
        return not before or (
            bool(now.children - before.children) if verb.endswith("rekey") else now.ike_sa != before.ike_sa
        )

    def _disconnect(self, devices: list[Device]) -> None:
        for device in devices:
            device.request("disconnect")

    def _vanish(self, devices: list[Device]) -> None:
        self._cut_off(devices, True)
        for device in devices:
            device.set_asleep(False)
            device.disconnect()
            device.is_expelled = False
        self._cut_off(devices, False)

    def _command(
        self, devices: list[Device], command: str, *, of_child: bool = False, **options: str
    ) -> list[Device]:
        """Give a VICI command for their SAs. Return the devices that no charon serves."""
        found = inventory.ike_sas(filter(inventory.has_charon, (*self._lab.gateways, self._lab.control)))
        for gateway, sa in (each for device in devices for each in found[device.name]):
            children = [each for each in sa.get("child-sas", {}).values() if each["state"] == "INSTALLED"]
            for each in children if of_child else [sa]:
                named = {"child-id" if of_child else "ike-id": each["uniqueid"]}
                with contextlib.suppress(ViciError), inventory.vici_of(gateway) as vici:
                    vici.request(command, {**named, "timeout": -1, **options})
        return [each for each in devices if all(sa["state"] == "PASSIVE" for _, sa in found[each.name])]

    def _gateway_rekey(self, devices: list[Device]) -> None:
        self._command(devices, "rekey", of_child=True)

    def _gateway_rekey_ike(self, devices: list[Device]) -> None:
        self._command(devices, "rekey")

    def _end_in_charon(self, devices: list[Device], **options: str) -> None:
        """Use swanctl, and `gossipsa disconnect` for a client that swanctl does not list."""
        unlisted = self._command(devices, "terminate", **options)
        for client, twin in self._clients.values():
            if client in unlisted and twin not in unlisted and client.tunnel():
                self._lab.log_off(client.name)

    def _disconnect_users(self, devices: list[Device]) -> None:
        """Use `gossipsa disconnect`, and swanctl where that says so."""
        others = [each for each in devices if each.name.endswith("-twin") or not self._lab.log_off(each.name)]
        self._command(others, "terminate", force="yes")

    def _expel(self, devices: list[Device]) -> None:
        self._end_in_charon(devices)
        for device in devices:
            device.is_expelled = True

    def expel_in_drain(self, gateway: Gateway, names: Sequence[str]) -> None:
        """Wait until the gateway begins to drain, and expel its clients there in quick succession."""
        found, ended = inventory.ike_sas([gateway]), []
        with inventory.vici_of(gateway) as vici:
            comes_true(lambda: (it := ask_status(gateway)) and it.draining, _DRAIN_BEGINS_S, interval_s=0.005)
            for client, _ in map(self._clients.get, names):
                for _, sa in found[client.name]:
                    with contextlib.suppress(ViciError):
                        vici.request("terminate", {"ike-id": sa["uniqueid"], "timeout": -1})
                        client.is_expelled = True
                        ended.append(client)
                time.sleep(_IN_DRAIN_S)
        # The operator looks for the other clients on their new gateway.
        time.sleep(_REFUSAL_S)
        self._expel([each for each in self._devices(names) if each not in ended])

    def _log_off(self, devices: list[Device]) -> None:
        self._disconnect_users(devices)
        for device in devices:
            device.is_expelled = True

    def _see_off(self, devices: list[Device]) -> None:
        """Expelled clients are awake. Each must lose its traffic and notice, unless its twin does not."""
        if not devices:
            return
        unaware = _failing(devices, lambda each: not each.tunnel(), _NOTICED_S)
        for client, twin in self._clients.values():
            if client in unaware and (
                twin not in unaware or self._probes.is_answered(client) > self._probes.is_answered(twin)
            ):
                self._failed.append(client)
        self._vanish(devices)
        self._command([each for each in devices if each.name.endswith("-twin")], "terminate", force="yes")

    def _terminate(self, devices: list[Device]) -> None:
        self._end_in_charon(devices, force="yes")
        self._leave_unless_told(devices)

    def _leave_unless_told(self, devices: list[Device]) -> None:
        self._failed = _failing(
            [each for each in devices if not each.is_asleep], lambda each: not each.tunnel(), _REFUSAL_S
        )
        # The DELETE misses a client that sleeps, or whose new NAT port the gateway has not seen yet.
        self._vanish(devices)

    def _remove_user(self, devices: list[Device]) -> None:
        self._lab.removed_users |= {each.name for each in devices}
        self._lab.reload()
        self._disconnect_users(devices)
        self._leave_unless_told(devices)
        for device in devices:
            device.request("connect")
        time.sleep(_REFUSAL_S)
        self._failed += [each for each in devices if each.tunnel()]
        self._vanish(devices)

    def _add_user(self, devices: list[Device]) -> None:
        self._lab.removed_users -= {each.name for each in devices}
        self._lab.reload()

    def _download(self, devices: list[Device]) -> None:
        for device in devices:
            device.habit = "talk"
        self._failed = [each for each in devices if not self._probes.start_download(each)]

    def _lose(self, devices: list[Device]) -> None:
        for device in devices:
            lose_next_ike(device)

    def _corrupt(self, devices: list[Device]) -> None:
        """The twins only talk, and so show how long the repair takes."""
        found = inventory.ike_sas(filter(inventory.has_charon, self._lab.gateways))
        for device in devices:
            device.habit = "talk"
            for gateway, sa in found[device.name]:
                for child in (each for each in sa["child-sas"].values() if each["state"] == "INSTALLED"):
                    corrupt(gateway.name, child["spi-in"], accepts_rekeys=not device.refuses_rekeys)
        time.sleep(CORRUPTED_S)

    def _set_back(self, devices: list[Device]) -> None:
        """The twins are spared."""
        found = inventory.ike_sas(filter(inventory.has_charon, self._lab.gateways))
        self._set_back_spis = {}
        for name, (client, _) in self._clients.items():
            for gateway, sa in found[client.name] if client in devices else ():
                for child in (each for each in sa["child-sas"].values() if each["state"] == "INSTALLED"):
                    set_back(gateway.name, child["spi-out"])
                    self._set_back_spis[child["spi-out"]] = name
        time.sleep(NEW_KEY_S)

    def _sleep(self, devices: list[Device]) -> None:
        for device in devices:
            device.set_asleep(True)
        self._cut_off(devices, True)

    def _wake(self, devices: list[Device]) -> None:
        self._cut_off(devices, False)
        for device in devices:
            device.set_asleep(False)

    def _new_port(self, devices: list[Device]) -> None:
        for device in devices:
            device.first_port += NAT_PORTS
            device.new_port_s = device.new_port_s or time.time()
        self._lab.configure_router()
        for device in devices:
            forget_mapping(device)

    def _cut_off(self, devices: list[Device], is_cut_off: bool) -> None:
        for device in devices:
            device.is_cut_off = is_cut_off
        self._lab.configure_router()


def _take_address(device: Device) -> bool:
    """Note its address after a handshake, and tell whether that has changed."""
    before = device.address
    if tunnel := device.tunnel():
        device.address = tunnel.inner_address
    return device.address != before


def _failing(
    devices: list[Device], is_done: Callable[[Device], bool], within_s: float = _EXCHANGE_S
) -> list[Device]:
    pending = list(devices)

    def are_done() -> bool:
        pending[:] = [each for each in pending if not is_done(each)]
        return not pending

    comes_true(are_done, within_s, interval_s=0.5)
    return pending
