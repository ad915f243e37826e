"""A standby whose configuration differs from the holder's."""

import json
import time
from contextlib import suppress
from pathlib import Path
from typing import Any

from tests.lab.site_pair.pair import Pair
from tests.lab.site_pair.tunnels import OFFICE, Tunnel, road_warrior
from tests.lab.waiting import wait_until


def gateways_differ(results: Path) -> dict[str, Any]:
    """The standby loses a network and gains a user. Then the holder drains."""
    tunnels = [
        road_warrior("untouched", 1),
        Tunnel("one-sa", 2, [(f"{OFFICE},10.7.0.0/16", "172.20.2.0/24")]),
        Tunnel("two-sas", 3, [(OFFICE, "172.20.3.0/24"), ("10.7.0.0/16", "172.20.3.0/24")]),
    ]
    with Pair(results, tunnels) as pair:

        def drift(command="status"):
            text = pair.cli("a", command, "--json")[1]
            reasons = json.JSONDecoder().raw_decode(text, text.index("{"))[0]["health"]["reasons"]
            return [each["cause"] for each in reasons if each["condition"] == "gateways-differ"]

        pair.begin()
        found = {
            "before": drift("doctor"),
            "in step": json.loads(pair.cli("a", "status", "--json")[1])["drift"],
        }
        standby = pair.charons["b"]
        file = standby.swanctl_directory / "swanctl.conf"
        original = file.read_text()
        file.write_text(original.replace("only-for-this-lab", "another-key"))
        found["edited"] = drift("doctor")
        file.write_text(original)
        found["restored"] = drift("doctor")

        user = "secrets {\n eap-carol {\n id = carol\n secret = her-password\n }\n}\n"
        file.write_text(original.replace(",10.7.0.0/16", "").replace("10.7.", "10.8.") + user)
        standby.load_all()
        reloaded_s = time.monotonic()
        with suppress(TimeoutError):
            wait_until(drift, timeout_s=70, what="the differences", interval_s=4)
        found |= {"noticed_s": time.monotonic() - reloaded_s, "reloaded": drift()}
        found["protection"] = pair.protection("a")
        found["texts"] = {each: pair.cli("a", each) for each in ("status", "doctor", "rehearse", "metrics")}
        found["ready"] = [pair.cli(name, "status", "--ready")[0] for name in "ab"]
        pair.step("drain", lambda: found.update(drain=pair.cli("a", "drain", "--wait")), 45)
        return {**found, "steps": pair.steps, "moved": pair.protection("b")}
