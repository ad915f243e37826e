"""A mobile node registers with its home agent, whose address goes on at another one (RFC 4877).

The mobile node is the kernel's own. Home agents are stand-ins that acknowledge what is registered.
"""

import json
import os
import signal
import time
from contextlib import suppress
from pathlib import Path
from typing import Any

from gossipsa.cli.common.asking import admin_socket
from tests.lab import topology
from tests.lab.client_kind import ClientKind
from tests.lab.forks import fork_module
from tests.lab.laboratory import Laboratory
from tests.lab.mobility.kernel import be_home_agent, be_mobile_node
from tests.lab.strongswan import ESP_PROPOSAL, GATEWAY_ID, IKE_PROPOSAL
from tests.lab.traffic.plain_ping import longest_silence_s
from tests.lab.waiting import wait_until

_HOME = "2001:db8:9::5001"
"""In the network of the service addresses: the home link."""
_NODE_ID = "node@mobile.example.org"
_KEY = "lab-key-of-the-mobile-node"
_INTERVAL_MS = 250
_TIMEOUT_S = 30.0
_SETTLE_S = 3.0
_IN_FLIGHT_S = 0.2


def address_mobile(results: Path) -> dict[str, Any]:
    """The home agent loses power. Its mobile node goes on registering at the same address."""
    return _lose_home_agent(results, keeps_bindings=False)


def address_mobile_bindings(results: Path) -> dict[str, Any]:
    """The node registers only once. Home agents attach its binding, and keep sending to it."""
    return _lose_home_agent(results, keeps_bindings=True)


def _lose_home_agent(results: Path, *, keeps_bindings: bool) -> dict[str, Any]:
    agent, care_of = topology.GATEWAY["a"].service(6), topology.CLIENT.address_6
    with Laboratory(results, clients=1, bystanders=0, kind=ClientKind(outside=6, service="lan")) as lab:
        for charon in lab.gateways.values():
            charon.add(_connection(agent), identities=_NODE_ID, secret=_KEY)
        node = _connection(agent, care_of=care_of)
        lab.client_host.add(node, identities=_NODE_ID, secret=_KEY)
        for gateway in topology.GATEWAYS:
            be_home_agent(gateway.name, home=_HOME, agent=agent)
        be_mobile_node(topology.CLIENT.name, home=_HOME, agent=agent, care_of=care_of)
        lab.start_gateways()
        lab.start_gossipsa()
        registered = {gateway.name: lab.scratch / f"bindings-{gateway.name}" for gateway in topology.GATEWAYS}
        agents = []
        for name, path in registered.items():
            options = ["--output", str(path)]
            if keeps_bindings:
                options += ["--admin-socket", str(admin_socket(lab.nodes[name].configuration))]
                options += ["--repeat-ms", str(_INTERVAL_MS)]
            agents.append(fork_module(name, "tests.lab.mobility.home_agent", options))
        lab.connect_clients()
        wait_until(
            lambda: lab.client_host.established_children() >= 2, timeout_s=_TIMEOUT_S, what="SAs for bindings"
        )
        acknowledged = lab.scratch / "acknowledged.json"
        options = ["--home", _HOME, "--agent", agent, "--care-of", care_of]
        options += ["--interval-ms", str(_INTERVAL_MS), "--output", str(acknowledged)]
        options += ["--once"] if keeps_bindings else []
        program = fork_module(topology.CLIENT.name, "tests.lab.mobility.mobile_node", options)
        try:
            wait_until(registered["a"].exists, timeout_s=_TIMEOUT_S, what="a binding")
            lab.timeline.note("a", "has the binding")
            wait_until(
                lambda: lab.nodes["a"].clients_with_copies(2) >= 2, timeout_s=_TIMEOUT_S, what="copies"
            )
            time.sleep(_SETTLE_S)
            fault_ns = lab.power_cut("a")
            wait_until(
                lambda: any(registered[name].exists() for name in "bc"),
                timeout_s=_TIMEOUT_S,
                what="the binding to be registered anew",
            )
            time.sleep(2 * _SETTLE_S)
            end_ns = time.time_ns()
        finally:
            # A kernel answers with ICMP errors once its program has ended, so both sides fall silent first.
            for each in agents:
                with suppress(ProcessLookupError):
                    os.kill(each.pid, signal.SIGSTOP)
            time.sleep(_IN_FLIGHT_S)
            program.terminate()
            program.wait(_TIMEOUT_S)
            time.sleep(_IN_FLIGHT_S)
            for each in agents:
                each.kill()
                each.wait()
            print(topology.in_namespace(topology.CLIENT.name, ["cat", "/proc/net/xfrm_stat"]))
            print(topology.in_namespace("a", ["cat", "/proc/net/xfrm_stat"]))
        answers = json.loads(acknowledged.read_text())
        silence_s = longest_silence_s(answers, fault_ns, end_ns)
        lab.add_daemon_events(lab.timeline, fault_ns, end_ns)
        print(lab.timeline.table())
        figures = f"binding acknowledged again after {silence_s} s"
        print(figures)
        return {
            "figures": figures,
            "silence_s": silence_s,
            "acknowledged_before": sum(each < fault_ns for each in answers),
            "acknowledged_after": sum(each > fault_ns for each in answers),
            "bindings": {
                name: [json.loads(line)[1:4] for line in path.read_text().splitlines()]
                for name, path in registered.items()
                if path.exists()
            },
            "learned_from": {
                name: [json.loads(line)[4] for line in path.read_text().splitlines()]
                for name, path in registered.items()
                if path.exists()
            },
            "holders": lab.address_holders("a"),
            "home": _HOME,
            "agent": agent,
            "care_of": care_of,
        }


def _connection(agent: str, *, care_of: str | None = None) -> str:
    """As the mobile node has it, which says where it is; or as its home agents do."""
    node, home_agent = f"{_HOME}/128[135]", f"{agent}/128[135]"
    local, remote = (home_agent, node) if care_of is None else (node, home_agent)
    local_id, remote_id = (GATEWAY_ID, _NODE_ID) if care_of is None else (_NODE_ID, GATEWAY_ID)
    ends = (
        f"local_addrs = {agent}" if care_of is None else f"local_addrs = {care_of}\n remote_addrs = {agent}"
    )
    return f"""
    mobile {{
        {ends}
        proposals = {IKE_PROPOSAL}
        local {{
            auth = psk
            id = {local_id}
        }}
        remote {{
            auth = psk
            id = {remote_id}
        }}
        children {{
            binding {{
                mode = transport_proxy
                local_ts = {local}
                remote_ts = {remote}
                esp_proposals = {ESP_PROPOSAL}
                start_action = {"none" if care_of is None else "start"}
            }}
        }}
    }}"""
