"""Which gateways must consent, and which have failed. Probes go to a socket on loopback."""

from contextlib import closing
from functools import partial
from ipaddress import ip_address
from types import SimpleNamespace

import trio

from gossipsa.daemon.features import absences as _absences
from gossipsa.daemon.features.absences import Absences
from tests.daemon.clients.test_ike_probe import Daemon as IkeDaemon


def absences_of(port=500, *, instances):
    inspection = SimpleNamespace(live_peers=tuple, is_live=instances.__contains__)
    missing = {"answers": (ip_address("127.0.0.1"),), "silent": (ip_address("127.0.0.2"),)}
    return Absences(
        SimpleNamespace(
            inspection=inspection,
            configuration=lambda: SimpleNamespace(ike_probe_port=port),
            missing_gateways=lambda: {name: at for name, at in missing.items() if name not in instances},
        )
    )


async def test_gateway_has_failed_only_if_its_charon_is_silent_too(monkeypatch):
    async def answer():
        while True:
            await charon.refuse(*await charon.take_probe())

    monkeypatch.setattr(_absences, "_INTERVAL_S", 0.05)
    monkeypatch.setattr(_absences, "_SETTLED_INTERVAL_S", 0.05)
    charon, instances = IkeDaemon(), {}
    port = await charon.open()
    with closing(charon), trio.socket.socket(type=trio.socket.SOCK_DGRAM) as silent, trio.fail_after(30):
        await silent.bind(("127.0.0.2", port))
        absences = absences_of(port, instances=instances)
        async with trio.open_nursery() as tasks:
            tasks.start_soon(answer)
            tasks.start_soon(partial(absences.watch, is_needed=lambda: True))
            assert not absences.failed()
            while absences.failed() != {"silent"}:  # noqa: ASYNC110
                await trio.sleep(0.05)
            instances["silent"] = 1
            assert not absences.failed()
            tasks.cancel_scope.cancel()
