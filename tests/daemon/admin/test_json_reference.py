"""Real daemons and commands answer as docs/reference/json.md and metrics.md describe."""

import json
from pathlib import Path

import pytest
import trio

from gossipsa.cli import main
from gossipsa.daemon.admin.admin_operations import OPERATIONS
from gossipsa.daemon.admin.mesh_questions import MeshAnswer
from tests.daemon.admin.test_mesh_questions import four_gateways
from tests.reference.json_shapes import assert_documented, assert_has_shape
from tools.reference.metrics_page import all_families

COMMANDS = (
    "status",
    "doctor",
    "members",
    "clients",
    "explain client-0001",
    "events",
    "addresses",
    "rehearse",
    "metrics",
    "rehearse --for-real client-0001",
    "disconnect client-0000.demo",
)


async def test_outputs_have_the_documented_fields(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    async with four_gateways(tmp_path) as (host, *_):
        printed = {}
        for command in (*COMMANDS, f"renew {host.files.configuration.with_suffix('.identity')}"):
            arguments = [*command.split(), "--json", "--config", str(host.files.configuration)]
            await trio.to_thread.run_sync(main, arguments)
            printed[command] = capsys.readouterr().out
            assert_documented(command.split(), printed[command])
        exported = {sample["name"] for sample in json.loads(printed["metrics"])["metrics"]}
        assert exported - {f"gossipsa_{family.name}" for family in all_families()} == set()

        for name, operation in OPERATIONS.items():
            if operation.answer is None:
                continue
            about = {"explain": "client-0001", "disconnect": "client-0002.demo"}.get(name)
            answer = await host.ask({"op": name, **({"about": about} if about else {})})
            if operation.asks_mesh:
                assert_has_shape(answer, MeshAnswer)
            for each in answer["answers"].values() if operation.asks_mesh else [answer]:
                assert_has_shape(each, operation.answer)
