"""The power cut of a gateway with many tunnels, for the benchmark `tunnels`."""

from functools import partial
from pathlib import Path
from typing import Any

from tests.lab.site_pair.pair import Pair
from tests.lab.site_pair.tunnels import Tunnel, routed
from tests.lab.waiting import wait_until

_TUNNELS = 200


def many_policies(results: Path) -> dict[str, Any]:
    """200 policy-based tunnels fail over."""
    return _fail_over(results, Tunnel)


def many_vtis(results: Path) -> dict[str, Any]:
    """200 tunnels for all addresses fail over, each with its own VTI."""
    return _fail_over(results, partial(routed, kind="vti"))


def many_xfrm_interfaces(results: Path) -> dict[str, Any]:
    """200 tunnels for all addresses fail over, each with its own XFRM interface."""
    return _fail_over(results, partial(routed, kind="xfrm"))


many_xfrm_interfaces.has_interfaces = True


def _fail_over(results: Path, make) -> dict[str, Any]:
    tunnels = [make(f"site{n}", n, peer="peers", peer_child="") for n in range(1, _TUNNELS + 1)]
    with Pair(results, tunnels, charon="install_routes = no", every_s=2) as pair:

        def times_s(event: str) -> list[float]:
            return [each["time"] for each in pair.events("b") if each["event"] == event]

        # All hosts share one processor, so echoes would slow the takeover.
        pair.echoes.is_sending = False
        with pair.charons["peers"].vici() as peer:
            for each in tunnels:
                peer.request("initiate", {"child": f"{each.name}-0"})
        pair.settle("a", {each.name: "yes" for each in tunnels})
        pair.cut("a")
        wait_until(
            lambda: len(times_s("client-activated")) >= _TUNNELS,
            timeout_s=60,
            what="the takeover",
            interval_s=2,
        )
        pair.echoes.is_sending = True
        return {
            "tunnels": _TUNNELS,
            "took_s": times_s("client-activated")[-1] - times_s("gateway-failed")[-1],
            "all_have_traffic": pair.wait_for_traffic(),
        }
