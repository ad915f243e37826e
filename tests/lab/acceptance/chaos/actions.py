"""Carries out the actions of a history, each on a client and on its twin."""

import contextlib
import time
from collections.abc import Callable, Mapping, Sequence

from tests.lab.acceptance.chaos.devices import Device, Twins, configure_router, forget_mapping
from tests.lab.acceptance.chaos.history import HABITS
from tests.lab.acceptance.chaos.pair import ControlledPair
from tests.lab.acceptance.chaos.probes import Probes
from tests.lab.acceptance.matrix.damage import sessions
from tests.lab.acceptance.matrix.mesh import comes_true
from tests.lab.vici_client import ViciError

_EXCHANGE_S = 20.0
"""Covers two retransmissions, or charon's second try after a TEMPORARY_FAILURE."""
_IN_FLIGHT_S = 0.3


class Actions:
    """Each action returns the devices for which it failed, if it can fail."""

    def __init__(self, pair: ControlledPair, clients: Mapping[str, Twins], probes: Probes) -> None:
        self._pair, self._clients, self._probes = pair, clients, probes

    def take(self, verb: str, names: Sequence[str]) -> list[str]:
        """Return the clients that failed where their twins did not."""
        devices = [device for name in names for device in self._clients[name]]
        if verb in HABITS:
            for device in devices:
                device.habit = verb
            return []
        if verb in ("connect", "disconnect", "terminate"):
            self._probes.connected -= set(names)
            time.sleep(_IN_FLIGHT_S)
        failed = getattr(self, f"_{verb.replace('-', '_')}")(devices) or ()
        if verb == "connect":
            self._probes.connected |= set(names)
        return [name for name in names if [each in failed for each in self._clients[name]] == [True, False]]

    def _connect(self, devices: list[Device]) -> None:
        for device in devices:
            if not device.connect():
                raise RuntimeError(f"{device.name} cannot connect")

    def _disconnect(self, devices: list[Device]) -> None:
        for device in devices:
            device.disconnect()

    def _terminate(self, devices: list[Device]) -> list[Device]:
        for device in devices:
            for gateway, session in sessions([self._pair.owner(), self._pair.control], device):
                command = f"swanctl --terminate --force --ike-id {session['uniqueid']}"
                gateway.run(command).check_returncode()
        failed = _failing(devices, lambda each: not each.session())
        # The DELETE misses a client whose new NAT port the gateway has not seen yet.
        self._disconnect(failed)
        return failed

    def _sleep(self, devices: list[Device]) -> None:
        for device in devices:
            device.set_asleep(True)
        self._configure_router()

    def _wake(self, devices: list[Device]) -> None:
        self._configure_router(waking=devices)
        for device in devices:
            device.set_asleep(False)

    def _new_port(self, devices: list[Device]) -> None:
        for device in devices:
            device.choose_new_ports()
        self._configure_router()
        for device in devices:
            forget_mapping(device)

    def _roam(self, devices: list[Device]) -> list[Device]:
        def has_roamed(device: Device) -> bool:
            session = device.session()
            return session.get("local-host") == f"{device.line.subnet}.2" and "tasks-active" not in session

        for device in devices:
            device.roam()
        return _failing(devices, has_roamed)

    def _rekey(self, devices: list[Device]) -> list[Device]:
        return _replace_keys(devices, {"child": "net"}, Device.child_spis)

    def _rekey_ike(self, devices: list[Device]) -> list[Device]:
        return _replace_keys(devices, {"ike": "vpn"}, Device.ike_spis)

    def _configure_router(self, waking: Sequence[Device] = ()) -> None:
        devices = [device for twins in self._clients.values() for device in twins]
        configure_router(devices, cut_off=[each for each in devices if each.is_asleep and each not in waking])


def _replace_keys(
    devices: list[Device], which: dict[str, str], spis: Callable[[Device], set[str]]
) -> list[Device]:
    before = {}
    for device in devices:
        before[device] = spis(device)
        with contextlib.suppress(ViciError), device.vici() as vici:
            vici.request("rekey", which)
    return _failing(devices, lambda each: bool(spis(each) - before[each]))


def _failing(devices: list[Device], is_done: Callable[[Device], bool]) -> list[Device]:
    pending = list(devices)

    def are_done() -> bool:
        pending[:] = [each for each in pending if not is_done(each)]
        return not pending

    comes_true(are_done, _EXCHANGE_S, interval_s=0.5)
    return pending
