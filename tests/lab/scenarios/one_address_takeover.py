"""Thousands of clients of one service address fail over, for `make bench`."""

import gc
import time
from contextlib import closing
from pathlib import Path
from typing import Any

from tests.lab import topology
from tests.lab.mass.pair import Pair
from tests.lab.mass.population import Population
from tests.lab.one_address import PUBLIC, SERVICE, hashed_to
from tests.lab.scenarios.mass import _costs, _size


class _Mesh(Pair):
    public = ""

    def start_gossipsa(self, **settings: Any) -> None:
        named = "".join(f'"{each}" = []\n' for each in SERVICE.values())
        addresses = self.public and f'public = "{self.public}"\n'
        super().start_gossipsa(**settings, addresses=addresses, more=f"[addresses.linked]\n{named}")


def _takeover(results: Path, public: str) -> dict[str, Any]:
    with _Mesh(results, has_address=True, is_mesh=True) as mesh:
        mesh.public = public
        topology._ip(
            "router", [f"route add {PUBLIC} " + " ".join(f"nexthop via {it}" for it in SERVICE.values())]
        )
        mesh.start_gateways()
        mesh.start_daemons()
        crowd = Population(
            _size(), public or mesh.address, all_follow=False, fits=lambda it: hashed_to(it) == "a"
        )

        def is_protected(copies: int, *names: str) -> bool:
            statuses = [mesh.ask(name) for name in names]
            copied = sum(each["copies"].get(str(copies), 0) for each in statuses)
            return copied >= _size() and not any(each.get("kernel_only") for each in statuses)

        with closing(crowd):
            gc.disable()
            time.sleep(10)
            crowd.connect(crowd.clients)
            crowd.wait(lambda: is_protected(2, *"abc"), "the copies", interval_s=2)
            crowd.begin_habits()
            time.sleep(15)
            with _costs(mesh) as costs:
                mesh.power_cut("a")
                crowd.wait(lambda: is_protected(1, *"bc"), "the takeover")
            print(costs, [mesh.ask(name).get("steering") for name in "bc"])
            cpu_s = costs["gossipsa of b"] + costs["gossipsa of c"]
            return {"cpu_s": cpu_s, "costs": costs, "unanswered": crowd.roll_call()}


def steered_takeover(results: Path) -> dict[str, Any]:
    """The clients have connected to the public address."""
    return _takeover(results, PUBLIC)


def unsteered_takeover(results: Path) -> dict[str, Any]:
    """The same without a public address."""
    return _takeover(results, "")


steered_takeover.needs_own_kernel = unsteered_takeover.needs_own_kernel = True
