"""The FRR example for service addresses, with a real peer. It is written for FRR 8 of Debian 12."""

import json
import sys

import pytest

from tests.lab import kernel, systems
from tests.lab.acceptance.images import CHARON_SYSTEMD, gateway_image
from tests.lab.scenario_job import REPOSITORY, compile_sources


@pytest.mark.lab
@pytest.mark.long
@pytest.mark.parametrize("name", [name for name in systems.chosen(on_both=True) if name == "debian12"])
def test_the_router_follows_the_address(name, tmp_path):
    system = systems.system(name)
    kernel.prepare(system)
    image = gateway_image(system, CHARON_SYSTEMD)
    image.make()
    compile_sources(system)
    result = tmp_path / "views.json"
    done = kernel.run_job(
        [sys.executable, "-m", "tests.lab.acceptance.frr_example", str(image.path), str(result)],
        results=tmp_path,
        directory=REPOSITORY,
        timeout_s=180,
        system=system,
        shared=[image.path],
        needs_own_kernel=True,
    )
    assert done.exit_status == 0, done.console
    announced = {"routes": "198.51.100.1/32", "next_hop": "192.0.2.10"}
    assert json.loads(result.read_text()) == [
        {**announced, "med": "9999999"},
        {"routes": ""},
        {**announced, "med": "9999997"},
    ]
