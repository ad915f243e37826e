"""The installed daemon keeps its clients' records through a restart, without any replica."""

import json
import os
from pathlib import Path

import pytest

from tests.lab import systems
from tests.lab.acceptance import restarts
from tests.lab.acceptance.drill import FINDINGS_FILE
from tests.lab.acceptance.job import run_on_testbed

pytestmark = [pytest.mark.lab, pytest.mark.long]

CLIENTS = len(restarts.Pair.users)
ONE_STORE = [["root", "600", "locked"]]


@pytest.fixture(scope="module", params=systems.chosen())
def found(request, package_for, tmp_path_factory):
    system = systems.system(request.param)
    name = f"restart-store-{system.name}"
    kept = os.environ.get("GOSSIPSA_LAB_RESULTS")
    results = Path(kept).resolve() / name if kept else tmp_path_factory.mktemp(name)
    done = run_on_testbed(
        [restarts.__name__],
        restarts.Pair,
        system=system,
        package=package_for(system),
        results=results,
        show=lambda text: print(text, end="", flush=True),
        timeout_s=1800,
    )
    assert done.exit_status == 0, f"logs are in {results}\n{done.console[-8000:]}"
    return json.loads((results / FINDINGS_FILE).read_text())


@pytest.mark.parametrize(
    "step",
    [
        "restart beside a stalled standby",
        "stop and start",
        "restart in place",
        "kill",
        "restart after the crash loop",
    ],
)
def test_clients_are_adopted_with_their_keys_and_notice_nothing(found, step):
    seen = found[step]
    assert (seen["adopted"], seen["rekeys"], seen["logins"], seen["lost"]) == (CLIENTS, 0, 0, 0)
    assert "unknown-keys" not in seen["unprotected"]


@pytest.mark.parametrize("step", ["crash of charon", "return of the standby", "failover"])
def test_inherited_records_keep_the_sessions(found, step):
    assert (found[step]["logins"], found[step]["silent"]) == (0, [])


@pytest.mark.parametrize("step", ["damage", "crash loop"])
def test_unusable_store_is_replaced_and_a_rekey_reveals_the_keys(found, step):
    seen = found[step]
    assert (seen["discarded"], seen["rekeys"], seen["logins"]) == (1, CLIENTS, 0)
    assert (seen["silent"], seen["segments"]) == ([], ONE_STORE)


def test_store_stays_locked_and_private_while_gossipsa_is_stopped(found):
    assert found["while stopped"] == ONE_STORE


def test_leaving_wipes_the_store(found):
    assert (found["failover"]["segments"], found["after leave"]) == (ONE_STORE, [])
    assert found["start after leave"]["adopted"] == 0


def test_purging_wipes_the_store(found):
    assert (found["start after leave"]["segments"], found["after purge"]) == (ONE_STORE, [])
