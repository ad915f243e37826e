"""A gateway with many clients dies: its takers go on step by step."""

from collections import Counter
from itertools import islice

from gossipsa.core.model.effects import InstallClient, Report
from gossipsa.core.model.inputs import ClientFailed, ClientInstalled
from gossipsa.identifiers import ClientId
from tests.bench.state.planning import OTHER, OWNER, TAKER, mesh_with_clients

_CLIENTS = 1_280
_FAILED_AT_ONCE = 10
_S = 1_000_000_000


def test_first_clients_are_installed_before_the_last_ones_are_claimed() -> None:
    cores = mesh_with_clients(_CLIENTS, cost_ns=100_000)
    standby = cores.cores[TAKER]
    cores.kill(OWNER)
    for step in cores.run(for_ns=30 * _S):
        if step.name == TAKER and any(isinstance(effect, InstallClient) for effect in step.effects):
            break
    roles = Counter(client.role for client in standby.status(now_ns=cores.now_ns).clients)
    assert roles["installing"] + roles["queued"] < _CLIENTS
    for _ in cores.run(for_ns=_S // 4):
        pass
    # The other replica is near, and has a share of so many.
    roles = Counter(client.role for client in standby.status(now_ns=cores.now_ns).clients)
    assert roles.keys() == {"installing", "queued", "yielded", "waiting"}
    assert roles["installing"] == 64
    assert 64 < roles["queued"] <= 128
    assert 128 < roles["yielded"] <= 192


def test_replica_leaves_clients_to_a_nearer_one_that_is_working_through_them() -> None:
    """They fail there one after the other: the next replica tries none before that one has."""
    clients = 256
    cores = mesh_with_clients(clients, cost_ns=100_000)
    cores.kill(OWNER)
    tried: set[ClientId] = set()
    in_flight: list[InstallClient] = []
    while len(tried) < clients:
        steps = list(cores.run(for_ns=_S // 50))
        for effect in islice(in_flight, _FAILED_AT_ONCE):
            failed = ClientFailed(client=effect.client, epoch=effect.epoch, reason="no memory")
            steps.append(cores.give(TAKER, failed))
        del in_flight[:_FAILED_AT_ONCE]
        for step in steps:
            installs = [effect for effect in step.effects if isinstance(effect, InstallClient)]
            if step.name == TAKER:
                in_flight += installs
                tried.update(effect.client for effect in installs)
            else:
                assert tried.issuperset(effect.client for effect in installs)


def test_verdict_makes_a_taker_begin_with_no_more_clients_than_are_installed_at_once() -> None:
    """The first of them wait for their claims to be answered, and these for the end of the run."""
    cores = mesh_with_clients(_CLIENTS, cost_ns=100_000)
    standby = cores.cores[TAKER]
    cores.kill(OWNER)
    verdict = next(
        step
        for step in cores.run(for_ns=30 * _S)
        if step.name == TAKER
        and any(isinstance(effect, Report) and effect.event == "takeover-begun" for effect in step.effects)
    )
    roles = Counter(client.role for client in standby.status(now_ns=verdict.ended_ns).clients)
    # The other replica may have begun with its share.
    assert roles["claiming"] == 64
    assert roles["waiting"] + roles["yielded"] == _CLIENTS - 64


def test_status_counts_those_that_wait_as_it_lists_them() -> None:
    cores = mesh_with_clients(_CLIENTS, cost_ns=100_000)
    cores.kill(OWNER)
    seen = set()
    for _ in range(12):
        for _ in cores.run(for_ns=_S // 10):
            pass
        status = cores.cores[TAKER].status(now_ns=cores.now_ns)
        assert status.roles == Counter(client.role for client in status.clients)
        seen.update(status.roles)
    assert {"replica", "waiting", "yielded"} <= seen


def installed_by_each(cores, *, for_s):
    """Clients are installed at once, and keep silent: each takes its slot for a while."""
    installed = {name: [] for name in cores.cores}
    for step in cores.run(for_ns=for_s * _S):
        effects = list(step.effects)
        for effect in effects:
            if isinstance(effect, InstallClient):
                installed[step.name].append(effect.client)
                effects += cores.give(
                    step.name, ClientInstalled(client=effect.client, epoch=effect.epoch)
                ).effects
    return installed


def test_takers_that_hear_each_other_seconds_late_do_not_take_the_same_clients() -> None:
    """Found with 1,000 real clients on a busy processor: both took 400 of them."""
    cores = mesh_with_clients(_CLIENTS, cost_ns=100_000)
    cores.kill(OWNER)
    cores.frame_delay_ns = 4 * _S
    installed = installed_by_each(cores, for_s=90)
    assert installed[OTHER]
    assert len({*installed[TAKER], *installed[OTHER]}) == len(installed[TAKER] + installed[OTHER]) == _CLIENTS


def test_taker_that_is_heard_no_more_is_not_awaited_for_long() -> None:
    cores = mesh_with_clients(_CLIENTS, cost_ns=100_000)
    cores.kill(OWNER)
    first = installed_by_each(cores, for_s=2)
    assert first[OTHER]
    cores.frame_delay_ns = 3_600 * _S
    later = installed_by_each(cores, for_s=20)
    assert len(later[TAKER]) > _CLIENTS // 4
