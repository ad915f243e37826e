"""Runs the daemons, and records what each step does to each tunnel."""

import json
import os
import shutil
import socket
import subprocess
import time
from contextlib import suppress
from itertools import pairwise
from pathlib import Path

from gossipsa.cli.demo.mesh_authority import MeshAuthority
from tests.lab.forks import fork_module
from tests.lab.kernel import SCRATCH_ENVIRONMENT_NAME
from tests.lab.laboratory import CLEAR_TEXT_FILE
from tests.lab.namespaces import socket_in
from tests.lab.site_pair import network
from tests.lab.site_pair.echoes import Echoes
from tests.lab.site_pair.network import sh
from tests.lab.site_pair.tunnels import GATEWAYS, NEXT_HOP, SERVICE
from tests.lab.strongswan import PLUGINS, Charon, charon_settings
from tests.lab.waiting import wait_until

_SO_RCVBUFFORCE = 33
_IMPATIENT = "retransmit_timeout = 2; retransmit_base = 1.4; retransmit_tries = 3; reuse_ikesa = yes"
"""charon gives up after 14 s instead of 165 s."""
_HA = (
    "; kernel-netlink {; roam_events = no; }; ha {; local = 127.0.0.2; remote = 127.0.0.1; monitor = no;"
    "resync = yes; fifo_interface = no; segment_count = 16; }"
)


class Pair:
    """Use it in a `with` statement. Gateway a has the service address at first.

    Args:
        charon, toml: further settings of the gateways.
        every_s: the interval of the echoes.

    Attributes:
        steps: by step and tunnel, what `step` has recorded.
    """

    def __init__(self, results, tunnels, *, charon="", toml="", every_s=0.2):
        self.tunnels, self.steps, self.charons = tunnels, {}, {}
        self._results, self._scratch = results, Path(os.environ[SCRATCH_ENVIRONMENT_NAME])
        self._processes, self._told = {}, {}
        network.build(tunnels)
        self.echoes = Echoes(tunnels, every_s=every_s)
        scripts = {each.name: self._scratch / f"updown-{each.name}" for each in tunnels}
        for each in tunnels:
            if each.updown:
                scripts[each.name].write_text(f"PATH=/usr/sbin:/usr/bin\n{each.updown}\n")
            if each.peer not in self.charons:
                connections = "".join(t.at_peer() for t in tunnels if t.peer == each.peer)
                self._add_charon(each.peer, connections, "install_routes = no; threads = 8")
        authority = MeshAuthority("lab", os.urandom)
        authority.write_trust(self._scratch / "trust")
        for name in GATEWAYS:
            self._add_charon(name, "".join(t.at_gateway(name, scripts[t.name]) for t in tunnels), charon)
            self._configure(name, authority, toml)

    def __enter__(self):
        try:
            self._start()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        logs = self._results / "logs"
        logs.mkdir(exist_ok=True)
        for name, charon in self.charons.items():
            for log in charon.directory.glob("*.log"):
                shutil.copyfile(log, logs / f"{log.stem}-{name}.log")
        # `steps` has the clear text, because a tunnel that is down may leak without gossipsa too.
        (self._results / CLEAR_TEXT_FILE).write_text("[]")

    def _start(self):
        peers = {each.peer: each for each in self.tunnels}
        for name, each in peers.items():
            self.charons[name].start()
            self._start_bird(name, each.peer_bird, each.address)
        for name in GATEWAYS:
            self.boot(name, load=False)
        wait_until(lambda: SERVICE in sh("a", "ip address"), timeout_s=90, what=SERVICE, interval_s=1)
        callers = [name for name, each in peers.items() if "start_action = start" in each.peer_child]
        for name in (*(peers.keys() - callers), "b", "a", *callers):
            self.charons[name].wait_ready()
        self.echoes.start()

    # Hosts

    def boot(self, name, *, load=True):
        """Start a gateway in a new namespace."""
        if name in self._processes:
            network.remove_gateway(name)
        network.add_gateway(name, self.tunnels)
        charon = self.charons[name]
        with socket_in(name, lambda: socket.socket(socket.AF_INET, socket.SOCK_DGRAM)) as ha:
            ha.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, 16 << 20)
            ha.bind(("127.0.0.1", 4510))
            ha.connect(("127.0.0.2", 4510))
            daemon = self._fork(name, ["run"], charon.directory / "gossipsa.log", passed=ha.fileno())
        charon.start()
        birds = self._start_bird(name, "".join(each.bird for each in self.tunnels), SERVICE)
        self._processes[name] = [daemon, *birds]
        if load:
            charon.wait_ready()

    def cut(self, name):
        """Cut a gateway's power."""
        network.unplug(name)
        for process in (*self._processes[name], self.charons[name]):
            process.kill()

    def restart_charon(self, name):
        self.charons[name].kill()
        self.charons[name].start()
        self.charons[name].wait_ready()

    def stop_peer(self, tunnel):
        self.charons[tunnel.peer].kill()
        sh(tunnel.peer, "ip xfrm state flush; ip xfrm policy flush")

    def start_peer(self, tunnel):
        self.restart_charon(tunnel.peer)

    # The operator's view

    def cli(self, name, *words):
        """Run a gossipsa command, and return its exit status and output."""
        output = self._scratch / "output"
        output.write_text("")
        return self._fork(name, words, output).wait(90), output.read_text()

    def events(self, name):
        lines = (self.charons[name].directory / "gossipsa.log").read_text().split("\n")[:-1]
        return [json.loads(line) for line in lines if line.startswith("{")]

    def protection(self, name):
        """Return what `gossipsa clients` says, by connection: "yes", or the keyword of its reason."""
        status, text = self.cli(name, "clients", "--json")
        return {
            each["connection"]: "yes" if each["movable"] else each["unprotected_because"].partition(":")[0]
            for each in ([] if status else json.loads(text)["clients"])
        }

    def settle(self, name, expected=None):
        """Wait until the standby has checked its copies, with these results if given. Return `protection`."""

        def is_settled():
            told = self._told = self.protection(name)
            is_checked = told and {"no-copy", "not-checked", ""}.isdisjoint(told.values())
            return expected.items() <= told.items() if expected else is_checked

        with suppress(TimeoutError):
            wait_until(is_settled, timeout_s=40, what="the standby's checks", interval_s=2)
        return self._told

    def wait_for_traffic(self, timeout_s=25):
        """Return whether every flow gets an answer from now on within this time."""
        since_s = time.monotonic()
        series = [self.echoes.answered[each.name, flow] for each in self.tunnels for flow in each.flows]
        with suppress(TimeoutError):
            wait_until(
                lambda: all(each[-1:] > [since_s] for each in series), timeout_s=timeout_s, what="echoes"
            )
            return True
        return False

    # Steps

    def step(self, title, action, wait_s):
        """Do something, wait, and record the fate of each tunnel."""
        before = {each.name: self._handshakes(each) for each in self.tunnels}
        print(f"== {title}, at {time.time():.1f}", flush=True)
        began_s = time.monotonic()
        action()
        time.sleep(wait_s)
        ended_s = time.monotonic()
        self.steps[title] = {t.name: self._fate(t, began_s, ended_s, before[t.name]) for t in self.tunnels}
        for name, fate in self.steps[title].items():
            print(f"  {name:16}", *(f"{key}={value}" for key, value in fate.items() if value), flush=True)
        for name in GATEWAYS:
            with (self.charons[name].directory / "kernel.log").open("a") as log:
                log.write(f"== {title}\n" + sh(name, "ip rule; ip route show table all; ip xfrm policy"))

    def begin(self):
        self.wait_for_traffic()
        self.settle("a")
        self.step("before", lambda: None, 2.5)

    def drill(self, wait_s=9, *, move_options=()):
        """Record a power cut, the return of the first gateway, and a failback. Rekeys follow each move."""
        self.begin()
        self.step("power cut", lambda: self.cut("a"), wait_s)
        self.step("a boots", lambda: (self.boot("a"), time.sleep(5), self.settle("b")), 2)
        move = ("addresses", "move", SERVICE, "--to", "a", *move_options)
        self.step("failback", lambda: print(*self.cli("b", *move)), wait_s)

    def _fate(self, tunnel, began_s, ended_s, handshakes):
        def during(times):
            return [each for each in times if began_s <= each <= ended_s]

        answered = self.echoes.answered
        series = [[began_s, *during(answered[tunnel.name, flow]), ended_s] for flow in tunnel.flows]
        sas = self.charons[tunnel.peer].sas()
        return {
            "protected": self._told.get(tunnel.name, "not listed"),
            "outage_s": round(max((b - a for each in series for a, b in pairwise(each)), default=0), 1),
            "is_down": any(ended_s - each[-2] > 1.9 for each in series),
            "handshakes": self._handshakes(tunnel) - handshakes,
            "ike_sas": sum(name == tunnel.name and sa["state"] == "ESTABLISHED" for name, sa in sas),
            "clear": len(during(self.echoes.clear[tunnel.name])),
            "reused": len(during(self.echoes.reused[tunnel.address])),
            "forbidden": sum(len(during(answered[tunnel.name, flow])) for flow in tunnel.forbidden),
        }

    def _handshakes(self, tunnel):
        log = self.charons[tunnel.peer].log.read_text(errors="replace")
        return log.count(f"established between {tunnel.address}[")

    # Configuration

    def _add_charon(self, name, connections, settings):
        plugins, extra = ("updown ha", _HA) if name in GATEWAYS else ("", "")
        text = charon_settings(
            plugins=f"{PLUGINS} xcbc cmac {plugins}", extra=extra, daemon=f"{_IMPATIENT}; {settings}"
        )
        connections += "secrets {; ike {; secret = only-for-this-lab; }; };"
        self.charons[name] = Charon(
            name, self._scratch, settings=text.replace(";", "\n"), swanctl=connections.replace(";", "\n")
        )

    def address_settings(self, name):
        role = f'own = ["{SERVICE}"]' if name == "a" else f'takes = ["{SERVICE}/32"]'
        return f'{role}\nlinked = {{ "{SERVICE}" = ["{NEXT_HOP}", "fd00::100"] }}'

    def _configure(self, name, authority, toml):
        directory = self.charons[name].directory
        authority.enrol(
            name, site="office", zone="", key_file=directory / "key", identity_file=directory / "identity"
        )
        (directory / "gossipsa.toml").write_text(
            f"""
            [gateway]
            listen = "192.0.2.{GATEWAYS[name]}:7946"
            private_key_file = "key"
            identity_file = "identity"
            state_directory = "state"
            [mesh]
            trust_file = "../trust"
            seeds = ["192.0.2.10:7946", "192.0.2.20:7946"]
            [admin]
            socket = "admin.sock"
            [log]
            format = "json"
            [ike]
            vici_path = "{self.charons[name].vici_path}"
            segment_count = 16
            [addresses]
            by = "lan"
            {self.address_settings(name)}
            {toml}
            """
        )

    def _fork(self, name, words, output, passed=None):
        directory = self.charons[name].directory
        return fork_module(
            name,
            "gossipsa",
            [*words, "--config", str(directory / "gossipsa.toml")],
            environment={**os.environ, "STRONGSWAN_CONF": str(directory / "strongswan.conf")},
            output=output,
            passed=passed,
        )

    def _start_bird(self, name, protocols, router_id):
        if not protocols:
            return []
        file = self.charons[name].directory / "bird"
        file.write_text(
            f'log "{file}.log" all; router id {router_id}; protocol device {{ }}\n'
            f"protocol kernel {{ ipv4 {{ export where source = RTS_BGP; }}; }}\n{protocols}"
        )
        return [socket_in(name, lambda: subprocess.Popen(["bird", "-f", "-c", file, "-s", f"{file}.ctl"]))]
