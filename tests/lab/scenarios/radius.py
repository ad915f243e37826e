"""RADIUS sessions across failovers and restarts, as FreeRADIUS records them."""

import contextlib
import dataclasses
import os
import signal
import socket
import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from tests.lab import topology
from tests.lab.client_kind import Authentication, ClientKind
from tests.lab.freeradius import ROOT, SECRET, FreeRadius, use_radius
from tests.lab.laboratory import Laboratory
from tests.lab.namespaces import socket_in
from tests.lab.waiting import wait_until

_TIMEOUT_S = 35
_HEADERS_BYTES = 28
_REPLICATED_S = 2.0


class _Run:
    """A lab with a RADIUS server, and a count of the bytes that really crossed each tunnel."""

    def __init__(self, lab: Laboratory, server: FreeRadius) -> None:
        self.lab, self.server = lab, server
        self.bytes_in: Counter[str] = Counter()
        self.bytes_out: Counter[str] = Counter()
        self._echo = socket_in(topology.SERVER, _udp_socket)
        self._echo.bind((topology.SERVER_ADDRESS, 0))

    def exchange(self, names: Sequence[str]) -> None:
        """Send packets through each tunnel, and get larger ones back."""
        statuses = self.lab.client_statuses()
        for name in names:
            with socket_in(topology.CLIENT.name, _udp_socket) as client:
                client.bind((statuses[name].virtual_address, 0))
                for _ in range(5):
                    client.sendto(bytes(100), self._echo.getsockname())
                    data, sender = self._echo.recvfrom(2048)
                    self.bytes_in[name] += len(data) + _HEADERS_BYTES
                    self._echo.sendto(bytes(700), sender)
                    self.bytes_out[name] += len(client.recv(2048)) + _HEADERS_BYTES

    def move(self, names: Sequence[str], gateway: str, *, is_planned: bool) -> None:
        before = self.lab.client_statuses()
        if is_planned:
            self.lab.nodes[gateway].command("drain", timeout_s=60)
        else:
            # Traffic that the owner has not replicated yet would be lost with it.
            time.sleep(_REPLICATED_S)
            self.lab.power_cut(gateway)
        assert self.lab.wait_until_moved(names, away_from=gateway, timeout_s=30)
        self.lab.wait_rekeyed({name: before[name] for name in names}, timeout_s=20)

    def disconnect(self, name: str) -> None:
        with self.lab.client_host.vici() as vici:
            vici.request("terminate", {"ike": name, "timeout": "5000"})

    def radius_status(self, gateway: str) -> dict[str, Any]:
        return (self.lab.nodes[gateway].status() or {}).get("radius") or {}

    def findings(self, *, sessions: int) -> dict[str, Any]:
        with contextlib.suppress(TimeoutError):
            wait_until(
                lambda: sum(row.is_closed for row in self.server.rows()) >= sessions,
                timeout_s=60,
                what="all sessions to be closed",
                interval_s=1,
            )
        # The server can close a row before gossipsa's log has the event.
        time.sleep(2)
        nodes = self.lab.nodes.values()
        files = [file for node in nodes for file in (node.log, *node.configuration.parent.glob("state/*"))]
        return {
            "rows": [dataclasses.asdict(row) for row in self.server.rows()],
            "carried": {name: [self.bytes_in[name], self.bytes_out[name]] for name in self.bytes_in},
            "events": Counter(it.event for node in nodes for it in node.reports() if "radius" in it.event),
            "files_with_secret": [file.name for file in files if SECRET.encode() in file.read_bytes()],
        }


def _udp_socket() -> socket.socket:
    link = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    link.settimeout(10)
    return link


@contextlib.contextmanager
def _running(results: Path, *, clients: int, replies: Mapping[str, str]) -> Iterator[_Run]:
    kind = ClientKind(authentication=Authentication.EAP_MSCHAPV2)
    with Laboratory(results, clients=clients, bystanders=0, newcomers=1, kind=kind) as lab:
        use_radius(lab)
        # With the default, a client would reauthenticate at once if its lifetime is short.
        connections = lab.client_host.swanctl_directory / "swanctl.conf"
        connections.write_text(connections.read_text().replace("mobike =", "over_time = 1s\nmobike ="))
        users = {
            each.identity: (each.key, replies.get(each.name, "Acct-Interim-Interval = 4"))
            for each in lab.clients + lab.newcomers
        }
        server = FreeRadius(users, scratch=lab.scratch, log=results / "freeradius.log")
        try:
            lab.start_gateways()
            server.start()
            lab.start_gossipsa(more="[radius]\nstop_delay_ms = 5000\n")
            lab.connect_clients()
            lab.wait_replicated(copies=2)
            yield _Run(lab, server)
        finally:
            server.stop()


def radius_moves(results: Path) -> dict[str, Any]:
    """A power cut and a drain. One client disconnects, one reaches its Session-Timeout, one has vanished."""
    replies = {"c001": f"Session-Timeout = {_TIMEOUT_S}", "c002": 'Class = "gold"'}
    with _running(results, clients=3, replies=replies) as run:
        lab, staying = run.lab, ("c000", "c001")
        run.exchange((*staying, "c002"))
        time.sleep(_REPLICATED_S)
        lab.power_cut("a")
        with lab.client_host.vici() as vici:
            vici.request("terminate", {"ike": "c002", "force": "yes", "timeout": "-1"})
        before = lab.client_statuses()
        assert lab.wait_until_moved(staying, away_from="a", timeout_s=30)
        lab.wait_rekeyed({name: before[name] for name in staying}, timeout_s=5)
        run.exchange(staying)
        serving = lab.gateways_serving()
        run.move(
            [name for name in staying if serving[name] == serving["c000"]], serving["c000"], is_planned=True
        )
        run.exchange(staying)
        run.disconnect("c000")
        # A running strongSwan client would disconnect by itself when its lifetime ends.
        os.kill(lab.client_host.pid, signal.SIGSTOP)
        findings = run.findings(sessions=3)
        connected = [name for name in "bc" for _, sa in lab.gateways[name].sas() if sa["state"] != "PASSIVE"]
        return {**findings, "timeout_s": _TIMEOUT_S, "connected": connected}


def radius_restarts(results: Path) -> dict[str, Any]:
    """Rekeys, restarts of gossipsa, charon and the server, a drain and a failback."""
    with _running(results, clients=2, replies={"n000": "Acct-Interim-Interval = 20"}) as run:
        lab, node, both = run.lab, run.lab.nodes["a"], ("c000", "c001")
        run.exchange(both)
        lab.rekey_children(both)
        run.exchange(both)

        # gossipsa is killed, and a client connects meanwhile.
        time.sleep(_REPLICATED_S)
        node.kill()
        run.exchange(both)
        assert lab.connect_newcomer("n000")
        everyone = (*both, "n000")
        run.exchange(everyone)
        node.start()
        wait_until(lambda: run.radius_status("a").get("unknown"), timeout_s=30, what="an unknown session")
        doctor = [node.command("doctor", timeout_s=60).stdout]
        wait_until(
            lambda: run.radius_status("a").items() >= {("sessions", 3), ("unknown", 0)},
            timeout_s=60,
            what="three sessions",
        )
        lab.wait_replicated(copies=2)
        time.sleep(6)

        # A drain and a failback, to a charon that still remembers the sessions.
        before = lab.client_statuses()
        run.move(everyone, "a", is_planned=True)
        run.exchange(everyone)
        node.command("undrain", timeout_s=30)
        time.sleep(3)
        rekeyed = [
            name for name, now in lab.client_statuses().items() if now.ike_spis != before[name].ike_spis
        ]
        before = lab.client_statuses()
        for other in "bc":
            lab.nodes[other].command("drain", timeout_s=60)
        assert lab.wait_until_served_by("a", timeout_s=30)
        lab.wait_rekeyed(before, timeout_s=20)
        run.exchange(everyone)
        run.disconnect("c000")

        # charon is killed, and gossipsa restores the clients into its successor.
        remaining = ("c001", "n000")
        time.sleep(1)
        lab.gateways["a"].kill()
        lab.gateways["a"].start()
        lab.gateways["a"].wait_ready()
        wait_until(lambda: lab.gateways["a"].established_children() >= 2, timeout_s=30, what="the restore")
        time.sleep(1)
        run.exchange(remaining)
        lab.rekey_ike(remaining)
        lab.rekey_children(remaining)
        run.exchange(remaining)

        # A Stop waits for the server, across a restart of gossipsa without replicas.
        for other in "bc":
            lab.nodes[other].stop()
        run.server.stop()
        run.disconnect("c001")
        wait_until(lambda: run.radius_status("a").get("server_problem"), timeout_s=30, what="a complaint")
        said = node.command("status", timeout_s=30).stdout
        doctor.append(node.command("doctor", timeout_s=60).stdout)
        node.stop()
        run.exchange(["n000"])
        node.start()
        run.server.start()
        wait_until(lambda: run.radius_status("a").get("continued") == 1, timeout_s=60, what="the session")
        run.exchange(["n000"])
        run.disconnect("n000")
        return {**run.findings(sessions=3), "rekeyed": sorted(rekeyed), "status": said, "doctor": doctor}


radius_moves.roots = radius_restarts.roots = (ROOT,)
