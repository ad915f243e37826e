"""The clients' hosts. A request to their IKE daemon returns at once, and `tunnel` shows its result."""

import contextlib
import dataclasses
import os
import re
import signal
import time
from ipaddress import ip_network
from pathlib import Path
from typing import NamedTuple

from tests.lab.acceptance.clients import ACCESS, SERVER_ID, AccessLine, Client, LabClient, User
from tests.lab.acceptance.network import ip, shell
from tests.lab.libreswan import start_pluto
from tests.lab.other_daemons import OtherDaemon
from tests.lab.vici_client import ViciError
from tests.lab.waiting import wait_until

NAT_PORTS = 20
_AWAY = 128
"""The bit in a line's number that distinguishes a device's second network."""
_LIBRESWAN = f"""
conn vpn
    left={{line.address}}
    leftid=@{{user.name}}
    leftsubnet={{user.network}}
    leftupdown=%disabled
    right={{user.server}}
    rightid=@{SERVER_ID}
    rightsubnet=10.0.0.0/16
    authby=secret
    initial-contact=yes
    ike=aes_gcm256-sha2_384;dh20
    esp=aes_gcm256
    pfs=no
    auto=add
"""


class Tunnel(NamedTuple):
    """A client's own view of its session. `ike_sa` and `children` change with each rekey."""

    gateway: str
    outer_address: str
    inner_address: str
    ike_sa: str
    children: frozenset[str]
    is_busy: bool = False


class Device(Client):
    """One client or twin. `is_cut_off` and `first_port` take effect with `configure_router`."""

    habit = "talk"
    is_asleep = is_cut_off = refuses_rekeys = False
    is_expelled = False
    """Whether the operator has ended its session, and it has yet to notice."""
    fell_asleep_s = new_port_s = 0.0
    roams_across_nat = True
    first_port = 41000
    """The start of the range from which its NAT chooses ports."""
    _pid: int

    def request(self, verb: str) -> None:
        """Start to connect, rekey, rekey-ike, reauth or disconnect."""
        raise NotImplementedError

    def _read_tunnel(self) -> Tunnel | None:
        raise NotImplementedError

    def tunnel(self) -> Tunnel | None:
        return self._last_tunnel if self.is_asleep else self._read_tunnel()

    def set_asleep(self, is_asleep: bool) -> None:
        self._last_tunnel = self.tunnel()
        self.is_asleep, self.fell_asleep_s = is_asleep, time.time()
        os.kill(self._pid, signal.SIGSTOP if is_asleep else signal.SIGCONT)

    def roam(self) -> None:
        old, new = self.line, self.other_line()
        self.line = new
        ip(ACCESS, f"address replace {new.on_link(new.router)} dev {self.name}")
        # A daemon that saw both addresses would send an update from the old one, and miss the response.
        os.kill(self._pid, signal.SIGSTOP)
        ip(
            self.name,
            f"address add {new.on_link(new.address)} dev eth0",
            f"route replace default via {new.router}",
            f"address delete {old.on_link(old.address)} dev eth0",
        )
        if not self.is_asleep:
            os.kill(self._pid, signal.SIGCONT)

    def other_line(self) -> AccessLine:
        has_nat = self.roams_across_nat and not (self.line.user.is_behind_nat or self.user.is_ipv6)
        user = dataclasses.replace(self.user, is_behind_nat=has_nat)
        return dataclasses.replace(self.line, user=user, number=self.line.number ^ _AWAY)

    def public_addresses(self) -> set[str]:
        return {self.line.public_address, self.other_line().public_address}

    def site_address(self) -> str:
        """Return its address inside the tunnel, unless that is a virtual IP."""
        if self.user.is_transport:
            return self.line.address
        return self.user.network and str(ip_network(self.user.network)[1])


class StrongSwanDevice(Device, LabClient):
    def __init__(self, user: User, number: int, **where: Path) -> None:
        super().__init__(user, number, **where)
        self._pid = self.charon.pid

    def request(self, verb: str) -> None:
        command = {
            "connect": ("initiate", {"ike": "vpn", "child": "net", "timeout": -1}),
            "rekey": ("rekey", {"child": "net"}),
            "rekey-ike": ("rekey", {"ike": "vpn"}),
            "reauth": ("rekey", {"ike": "vpn", "reauth": "yes"}),
            "disconnect": ("terminate", {"ike": "vpn", "timeout": -1}),
        }[verb]
        with contextlib.suppress(ViciError), self.vici() as vici:
            vici.request(*command)

    def _read_tunnel(self) -> Tunnel | None:
        with self.vici() as vici:
            sas = [sa for _, sa in vici.list_sas() if sa["state"] in ("ESTABLISHED", "REKEYING")]
        if not sas:
            return None
        sa = max(sas, key=lambda each: int(each["uniqueid"]))
        children = sa.get("child-sas", {}).values()
        return Tunnel(
            sa["remote-host"],
            sa["local-host"],
            self.site_address() or " ".join(sa.get("local-vips", ())),
            sa["initiator-spi"],
            frozenset(each["spi-in"] for each in children if each["state"] in ("INSTALLED", "REKEYING")),
            is_busy="tasks-active" in sa or "tasks-queued" in sa,
        )


class LibreswanDevice(Device):
    """A site's router."""

    def __init__(self, user: User, number: int, *, scratch: Path) -> None:
        super().__init__(user, number)
        self.line.plug_in()
        directory = self._directory = scratch / f"pluto-{self.name}"
        start_pluto(
            OtherDaemon(self.line, directory),
            directory,
            configuration=_LIBRESWAN.format(user=user, line=self.line),
            secrets=f'@{user.name} @{SERVER_ID} : PSK "{user.secret}"',
        )
        wait_until(lambda: "loading secrets" in self.log(), timeout_s=60, what="pluto", interval_s=0.3)
        pids = map(int, shell(f"ip netns pids {self.name}").split())
        self._pid = next(each for each in sorted(pids) if Path(f"/proc/{each}/comm").read_text() == "pluto\n")

    def request(self, verb: str) -> None:
        option = {"connect": "initiate", "rekey": "rekey-child", "disconnect": "down"}.get(verb, verb)
        self._whack(f"--name vpn --asynchronous --{option} || true")

    def disconnect(self) -> None:
        # A DELETE that cannot leave would be retransmitted later.
        self._whack(
            "--name vpn --unroute || true" if self.is_cut_off else "--name vpn --asynchronous --down || true"
        )

    def log(self) -> str:
        return (self._directory / "pluto.log").read_text()

    def _read_tunnel(self) -> Tunnel | None:
        states = self._whack("--showstates")
        ike, children = (
            re.findall(rf"(#\d+): .*ESTABLISHED_{each}_SA.*newest", states) for each in ("IKE", "CHILD")
        )
        if not ike:
            return None
        return Tunnel(self.user.server, self.line.address, self.site_address(), ike[0], frozenset(children))

    def _whack(self, options: str) -> str:
        return shell(f"unset LD_PRELOAD; chroot /proc/{self._pid}/root /usr/libexec/ipsec/whack {options}")


class Twins(NamedTuple):
    """A client of the mesh, and the client of the control that does the same."""

    client: Device
    twin: Device
