"""examples/addresses/aws.md with real tunnels: its program calls moto, and the network follows it."""

import json
import os
import re
import sys
import time
from pathlib import Path
from typing import Any
from unittest import mock

from tests.lab import laboratory, topology
from tests.lab.client_kind import ClientKind
from tests.lab.inner_routes import InnerRoutes
from tests.lab.laboratory import Laboratory
from tests.lab.waiting import wait_until
from tests.lab.watched_clients import WatchedClients

_PAGE = Path(__file__).resolve().parents[3] / "examples/addresses/aws.md"
_ELASTIC_IP = topology.GATEWAY["a"].service(4)
_SECONDARY = {each.name: f"{each.address.rpartition('.')[0]}.100" for each in topology.GATEWAYS}
_KIND = ClientKind(service="aws", is_masqueraded=True)
"""The bystanders connect to the Elastic IP too, and are not behind NAT."""
_TIMEOUT_S = 90
_SETTLE_S = 3.0


def aws_zones(results: Path) -> dict[str, Any]:
    """A gateway loses power, and its Elastic IP and routes move to another subnet; then a switchover.

    One of the two route tables is deleted before the switchover.
    """
    # Imported late: every system of the lab imports all scenarios, and only this machine has moto.
    from tests.platforms.mock_ec2 import ENVIRONMENT, PROGRAM, MockEc2, Vpc  # noqa: PLC0415

    os.environ.update(ENVIRONMENT)
    ec2 = MockEc2()
    vpc = Vpc(ec2, _SECONDARY, [topology.POOLS], public=_ELASTIC_IP)
    ec2.after_request = lambda request: _follow(request, vpc)
    write = laboratory.write_configurations

    def write_for_aws(*arguments: Any, **options: Any) -> dict[str, Path]:
        written = write(*arguments, **options | {"service": None})
        for name, file in written.items():
            settings = file.with_name("aws.toml")
            settings.write_text(vpc.settings(name))
            # moto listens on the loopback interface of the lab's own network namespace.
            program = ["nsenter", f"--net=/proc/{os.getpid()}/ns/net", sys.executable, str(PROGRAM)]
            command = json.dumps([*program, "--config", str(settings), f"--seconds={_TIMEOUT_S // 2}"])
            role = f'{"own" if name == "a" else "takes"} = ["{_ELASTIC_IP}"]'
            table = f'[addresses]\n{role}\nby = "command"\ncommand = {command}\n'
            file.write_text(f"{file.read_text()}\n{table}command_timeout_ms = {_TIMEOUT_S}000\n")
        return written

    with (
        mock.patch.object(laboratory, "write_configurations", write_for_aws),
        mock.patch.object(topology.Gateway, "service", return_value=_ELASTIC_IP),
        Laboratory(results, clients=2, bystanders=1, kind=_KIND) as lab,
    ):
        _prepare_network(lab)
        lab.start_gateways()
        with mock.patch.object(lab, "wait_until_held"):
            lab.start_gossipsa()
        _wait_for_event(lab, "a", "address-held")
        watched = WatchedClients(lab)
        drills = lab.nodes["a"].command(
            "verify", "--owner", "a", topology.SERVER_ADDRESS, timeout_s=_TIMEOUT_S
        )
        fault_ns = lab.power_cut("a")
        receiving = lab.wait_until_receiving(watched.names, timeout_s=_TIMEOUT_S)
        (owner,) = set(lab.address_holders("a")) - {"a"}
        after_failover = vpc.targets()
        lab.wait_replicated(copies=1, without=["a"])
        time.sleep(_SETTLE_S)

        ec2.client.delete_route_table(RouteTableId=vpc.tables.pop())
        moved_ns = time.time_ns()
        (other,) = {"b", "c"} - {owner}
        lab.nodes[owner].command("addresses", "move", _ELASTIC_IP, "--to", other, timeout_s=_TIMEOUT_S)
        _wait_for_event(lab, other, "address-held")
        lab.wait_until_receiving(watched.names, timeout_s=_TIMEOUT_S)
        time.sleep(_SETTLE_S)
        settled_ns = time.time_ns()
        time.sleep(_SETTLE_S)
        end_ns = time.time_ns()
        watched.stop()
        return {
            "figures": f"silence after a power cut: {watched.silences(fault_ns, moved_ns)}",
            "receiving": sorted(receiving),
            "drills": drills.stdout,
            "status": lab.nodes[other].command("status", timeout_s=_TIMEOUT_S).stdout,
            "owners": [owner, other],
            "targets": [after_failover, vpc.targets()],
            "pings_lost_afterwards": watched.pings_lost(settled_ns, end_ns),
            "lost_without_nat": watched.findings(settled_ns, end_ns)["bystander_pings_lost"],
            **watched.findings(fault_ns, end_ns),
        }


def _wait_for_event(lab: Laboratory, name: str, event: str) -> None:
    wait_until(lambda: lab.nodes[name].count_logged(event), timeout_s=_TIMEOUT_S, what=f"{event} on {name}")


def _prepare_network(lab: Laboratory) -> None:
    """Load the page's firewall rules and `encap`, and leave the server only the routes of the VPC."""
    (rules,) = re.findall(r"```iptables\n(.*?)```", _PAGE.read_text(), re.DOTALL)
    for gateway in topology.GATEWAYS:
        swanctl = lab.gateways[gateway.name].swanctl_directory / "swanctl.conf"
        swanctl.write_text(swanctl.read_text().replace("local_addrs =", "encap = yes\nlocal_addrs ="))
        own = rules.replace("198.51.100.100", _ELASTIC_IP).replace("10.0.1.100", _SECONDARY[gateway.name])
        (lab.scratch / "rules.v4").write_text(own)
        topology.in_namespace(gateway.name, ["iptables-legacy-restore", str(lab.scratch / "rules.v4")])
        topology.lead_to(_SECONDARY[gateway.name], gateway)
        topology.change_server([f"route delete {pool}" for pool in (gateway.pool, gateway.large_pool)])
    lab.inner_routes.close()
    lab.inner_routes = InnerRoutes(())


def _follow(request: dict[str, str], vpc: Any) -> None:
    """Apply a request that moto has accepted to the lab's router and server."""
    if request["Action"] == "ReplaceRoute":
        gateway = topology.GATEWAY[vpc.gateway_of(request["NetworkInterfaceId"])]
        hop = f"via {gateway.inner_address} dev {topology.towards(gateway.name)}"
        topology.change_server([f"route replace {request['DestinationCidrBlock']} {hop}"])
    elif request["Action"] == "AssociateAddress":
        _associate(
            topology.GATEWAY[vpc.gateway_of(request["NetworkInterfaceId"])], request["PrivateIpAddress"]
        )


def _associate(gateway: topology.Gateway, private: str) -> None:
    """Translate between the Elastic IP and a private address on one gateway's link, without state."""
    link = topology.towards(gateway.name)
    commands = []
    for each in topology.GATEWAYS:
        commands.append(f"tc qdisc delete dev {topology.towards(each.name)} clsact 2>/dev/null || true")
    commands.append(f"tc qdisc add dev {link} clsact")
    for hook, direction, old, new in (
        ("egress", "ingress", _ELASTIC_IP, private),
        ("ingress", "egress", private, _ELASTIC_IP),
    ):
        nat = f"action nat {direction} {old}/32 {new}"
        commands.append(f"tc filter add dev {link} {hook} protocol ip matchall {nat}")
    topology.in_namespace(topology.ROUTER, ["sh", "-ec", "\n".join(commands)])
    topology.lead_to(_ELASTIC_IP, gateway)
