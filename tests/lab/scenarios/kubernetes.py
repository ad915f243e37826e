"""Gateways that are pods of the example manifests, with charon and gossipsa in containers."""

import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from gossipsa.backends.strongswan.settings import HA_PORT
from tests.lab import topology
from tests.lab.client_kind import Authentication, ClientKind
from tests.lab.container_images import IMAGES
from tests.lab.gossipsa_node import GossipsaNode
from tests.lab.laboratory import Laboratory
from tests.lab.pods import MANIFESTS, Objects, Pod, added_capabilities, pod_spec
from tests.lab.strongswan import ESP_PROPOSAL, ESP_PROPOSAL_PFS, GATEWAY_ID
from tests.lab.waiting import wait_until
from tests.lab.watched_clients import WatchedClients

_KIND = ClientKind(service="lan", is_masqueraded=True, authentication=Authentication.CERTIFICATE)
_TIMEOUT_S = 90.0
_SETTLE_S = 3.0
_START_S = 10.0
_HA_SOCKET = f"0100007F:{HA_PORT:04X}"
"""gossipsa's end of the HA link in /proc/net/udp."""


class _PodNode(GossipsaNode):
    """The lab's view of the daemon in a pod: its admin socket and its log."""

    def __init__(self, gateway: topology.Gateway, pod: Pod, scratch: Path) -> None:
        self.gateway, self.log, self._pod = gateway, pod.log("gossipsa"), pod
        self.profile = scratch / "no-profile"
        self.configuration = scratch / f"admin-{gateway.name}.toml"
        self.configuration.write_text(f'[admin]\nsocket = "{pod.volume("run")}/gossipsa/admin.sock"\n')

    def kill(self) -> None:
        self._pod.destroy()

    close = kill


def kubernetes_pods(results: Path) -> dict[str, Any]:
    """Pods enrol from a Secret; then containers restart, a node loses power, and a pod is replaced."""
    (results / "pods").mkdir(exist_ok=True)
    with Laboratory(results, clients=2, bystanders=1, kind=_KIND) as lab:
        objects = _objects(lab)
        pods = {
            each.name: Pod(each, lab.scratch, objects, logs=results / "pods") for each in topology.GATEWAYS
        }
        with ThreadPoolExecutor() as pool:
            list(pool.map(Pod.create, pods.values()))
            lab.nodes = {
                name: _PodNode(topology.GATEWAY[name], pod, lab.scratch) for name, pod in pods.items()
            }
            for name, node in lab.nodes.items():
                wait_until(node.sees_all_members, timeout_s=_TIMEOUT_S, what=f"{name} to see the mesh")
                lab.wait_until_held(name, by=name, timeout_s=_TIMEOUT_S)
        for pod in pods.values():
            pod.wait_for_probe("gossipsa", "startupProbe")
        pods["a"].wait_for_probe("gossipsa", "livenessProbe")
        guard = pods["a"].execute("gossipsa", ["gossipsa", "ha-guard", "status"])
        restart = pods["a"].execute("gossipsa", ["gossipsa", "restart"])
        lab.client_host.start()
        lab.bystander_host.start()
        watched = WatchedClients(lab)

        restarts_ns = time.time_ns()
        restarts = _restart_containers(lab, pods["a"], watched)
        restarted_ns = time.time_ns()
        # A ping that is in flight at the power cut must not count as lost in the restarts.
        time.sleep(1.0)

        before = lab.client_statuses()
        fault_ns = lab.power_cut("a")
        receiving = lab.wait_until_receiving(watched.names, timeout_s=_TIMEOUT_S)
        (owner,) = lab.address_holders("a")
        rekeyed = lab.wait_rekeyed(before, timeout_s=_TIMEOUT_S)
        lab.wait_replicated(copies=1, without=["a"])

        replaced_ns = time.time_ns()
        identity = (pods[owner].volume("identity") / "identity").read_text()
        pods[owner].delete()
        pods[owner].create()
        node = lab.nodes[owner]
        wait_until(lambda: node.records_held() > 0, timeout_s=_TIMEOUT_S, what="the new pod to be a standby")
        receiving_again = lab.wait_until_receiving(watched.names, timeout_s=_TIMEOUT_S)
        time.sleep(_SETTLE_S)
        end_ns = time.time_ns()

        watched.stop()
        silences = watched.silences(fault_ns, replaced_ns)
        return {
            "figures": f"silence after a power cut: up to {max(silences.values())} s",
            "guard": guard.stdout + guard.stderr,
            "restart": restart.stderr,
            **restarts,
            "pings_lost_in_restarts": watched.pings_lost(restarts_ns, restarted_ns),
            "receiving": sorted(receiving),
            "rekeyed": sorted(rekeyed),
            "receiving_after_replacement": sorted(receiving_again),
            "identity_kept": identity == (pods[owner].volume("identity") / "identity").read_text(),
            "new_pod_is_draining": node.status()["draining"],
            **watched.findings(restarts_ns, end_ns),
        }


kubernetes_pods.roots = (IMAGES,)
kubernetes_pods.needs_own_kernel = True


def kubernetes_capabilities(results: Path) -> dict[str, Any]:
    """Each container of a running pod is started without each of its capabilities in turn."""
    (results / "pods").mkdir(exist_ok=True)
    with Laboratory(results, clients=1, bystanders=0, kind=_KIND) as lab:
        pod = Pod(topology.GATEWAY["a"], lab.scratch, _objects(lab), logs=results / "pods")
        pod.create()
        pod.wait_for_probe("gossipsa", "livenessProbe")
        spec, outputs = pod_spec(), {}
        # The last container first: gossipsa needs charon, and charon does not need gossipsa.
        for container in reversed(spec["initContainers"] + spec["containers"]):
            name = container["name"]
            for capability in added_capabilities(container):
                outputs.setdefault(name, {"": pod.log(name).read_text()})
                outputs[name][capability] = _output_without(pod, name, capability)
        pod.destroy()
        return {"outputs": outputs}


kubernetes_capabilities.roots = (IMAGES,)
kubernetes_capabilities.needs_own_kernel = True


def _output_without(pod: Pod, name: str, capability: str) -> str:
    """Restart a container without a capability, and return what it prints while it starts."""
    if pod.is_running(name):
        pod.kill(name, "TERM")
    printed = pod.log(name).stat().st_size
    pod.start(name, without=capability)
    deadline_s = time.monotonic() + _START_S
    while pod.is_running(name) and time.monotonic() < deadline_s:
        time.sleep(0.2)
    return pod.log(name).read_bytes()[printed:].decode()


def _restart_containers(lab: Laboratory, pod: Pod, watched: WatchedClients) -> dict[str, Any]:
    """Kill each holder of the HA socket in turn, and record the socket's inode after every step."""
    inodes = [_ha_socket()[9]]
    pod.kill("ha-socket")
    inodes.append(_ha_socket()[9])
    keeper = pod.volume("run") / "ha/keeper.sock"
    keeper.unlink()
    pod.start("ha-socket")
    pod.wait_for_probe("ha-socket", "startupProbe")
    pod.kill("gossipsa")
    lab.rekey_children(watched.names)
    queued_bytes = int(_ha_socket()[4].partition(":")[2], 16)
    inodes.append(_ha_socket()[9])
    pod.start("gossipsa")
    wait_until(lab.nodes["a"].sees_all_members, timeout_s=_TIMEOUT_S, what="gossipsa to restart")
    inodes.append(_ha_socket()[9])
    lab.wait_replicated(copies=2)
    time.sleep(_SETTLE_S)
    return {"ha_socket_inodes": inodes, "queued_bytes": queued_bytes}


def _ha_socket() -> list[str]:
    table = topology.in_namespace("a", ["cat", "/proc/net/udp"])
    (fields,) = (each for each in map(str.split, table.splitlines()) if each[1] == _HA_SOCKET)
    return fields


def _objects(lab: Laboratory) -> Objects:
    """The ConfigMap with the lab's names and networks, and the two Secrets."""
    files = {
        name: (MANIFESTS / name).read_text() for name in ("gossipsa.toml", "strongswan.conf", "swanctl.conf")
    }
    child = f"{topology.INNER_NETWORK}\nesp_proposals = {ESP_PROPOSAL},{ESP_PROPOSAL_PFS}"
    swanctl = files["swanctl.conf"].replace("vpn.example.org", GATEWAY_ID).replace("10.0.0.0/16", child)
    nodes = "".join(
        f"{each.name} --pool staff={each.pool} --service-address {each.service(4)} "
        "--standby-for 10.0.9.96/28\n"
        for each in topology.GATEWAYS
    )
    credentials = lab.gateways["a"].swanctl_directory
    ike = {"ca.crt": "x509ca/ca", "tls.crt": f"x509/{GATEWAY_ID}", "tls.key": f"private/{GATEWAY_ID}"}
    return {
        "gateway": files | {"swanctl.conf": swanctl, "nodes.conf": nodes},
        "ike": {key: (credentials / f"{path}.pem").read_text() for key, path in ike.items()},
        "enrolment": {"key": _enrolment_key(lab.scratch / "authority")},
    }


def _enrolment_key(directory: Path) -> str:
    directory.mkdir()
    seeds = [f"--seed={each.address}" for each in topology.GATEWAYS]
    for arguments in (
        ["init", "--mesh=lab", "--no-passphrase", "--current-protocol-only"],
        ["enrolment-key", "--name=*", "--max-gateways=3", *seeds, "--out=key"],
    ):
        subprocess.run([sys.executable, "-m", "gossipsa", "authority", *arguments], cwd=directory, check=True)
    return (directory / "key").read_text()
