"""Stock strongSwan clients, each on a host of its own behind one access router."""

import contextlib
import dataclasses
import shutil
from collections.abc import Sequence
from ipaddress import IPv4Network, IPv6Network, ip_network
from pathlib import Path

from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.network import Node, Port, ip, shell
from tests.lab.client_kind import Authentication
from tests.lab.strongswan import PLUGINS, PLUGINS_FOR, Charon, charon_settings
from tests.lab.vici_client import Message, ViciClient, ViciError

ACCESS = "access"
"""The namespace of the clients' router."""
PUBLIC_ADDRESSES = "100.64.0.0/16"
SERVER_ID = "vpn.example.net"


@dataclasses.dataclass(frozen=True, kw_only=True)
class User:
    """A road warrior with EAP-MSCHAPv2 and a full tunnel, or a branch office with a pre-shared key.

    Attributes:
        server: the address it connects to before gossipsa is installed.
        later_server: the address it connects to afterwards, if the manual changes that.
        network: the network of a branch office.
        is_transport: it is a host with a pre-shared key, which talks to the gateway itself in transport mode.
        gateway_options, gateway_child_options: further lines for its own connection on the gateways.
        options, child_options: further lines for the connection on its own host.
        ike, esp: its proposals.
        is_initiator_only: it ignores an IKE_SA_INIT, as built-in clients do.
        dpd_delay_s: the interval of its liveness checks, or 0 for none.
        settings: further lines for its strongswan.conf.
    """

    name: str
    server: str
    later_server: str = ""
    is_behind_nat: bool = False
    has_mobike: bool = True
    is_initiator_only: bool = False
    has_certificate: bool = False
    dpd_delay_s: int = 0
    settings: str = ""
    network: str = ""
    is_transport: bool = False
    gateway_options: str = ""
    gateway_child_options: str = ""
    options: str = ""
    child_options: str = ""
    ike: str = "aes256gcm16-prfsha384-ecp384"
    esp: str = "aes256gcm16"

    @property
    def is_ipv6(self) -> bool:
        """Whether it has only IPv6, both outside and inside its tunnel."""
        return ":" in self.server

    @property
    def has_virtual_ip(self) -> bool:
        """All others have a pre-shared key, and a connection of their own on the gateways."""
        return not (self.network or self.is_transport)

    @property
    def secret(self) -> str:
        return f"secret-of-{self.name}"


@dataclasses.dataclass(frozen=True, kw_only=True)
class AccessLine(Node):
    """The namespace of one user, on a link of its own to the access router."""

    user: User
    number: int
    ports: Sequence[Port] = ()

    @property
    def public_address(self) -> str:
        return f"100.64.{self.number}.2" if self.user.is_behind_nat else self.address

    @property
    def address(self) -> str:
        return str(self._subnet[2])

    @property
    def router(self) -> str:
        return str(self._subnet[1])

    @property
    def _subnet(self) -> IPv4Network | IPv6Network:
        if self.user.is_ipv6:
            return ip_network(f"2001:db8:64:{self.number}::/64")
        return ip_network(f"{'192.168' if self.user.is_behind_nat else '100.64'}.{self.number}.0/24")

    def on_link(self, address: str) -> str:
        """Return one of its two addresses as `ip address` takes it."""
        return f"{address}/64 nodad" if self.user.is_ipv6 else f"{address}/24"

    def plug_in(self) -> None:
        shell(f"ip netns add {self.name}")
        ip(
            ACCESS,
            f"link add {self.name} up type veth peer name eth0 netns {self.name}",
            f"address add {self.on_link(self.router)} dev {self.name}",
        )
        own = ["link set lo up", "link set eth0 up", f"address add {self.on_link(self.address)} dev eth0"]
        if self.user.network:
            own.append(f"address add {ip_network(self.user.network)[1]}/32 dev lo")
        ip(self.name, *own, f"route add default via {self.router}")
        if self.user.is_behind_nat:
            # Only replies get back in: nothing else is translated, and the public address has no route.
            translate = f"-s {self.address} -p udp -j SNAT --to {self.public_address}:20000-40000"
            shell(f"iptables-legacy -t nat -A POSTROUTING {translate}", namespace=ACCESS)


class Client:
    """What the drill does with the strongSwan of one user, whose connection `vpn` has the child `net`."""

    def __init__(self, user: User, number: int) -> None:
        self.user = user
        self.name = user.name
        self.line = AccessLine(user.name, user=user, number=number)
        self.public_address = self.line.public_address
        self.address = ""
        """Its address inside the tunnel, once it has connected."""

    def vici(self) -> ViciClient:
        raise NotImplementedError

    def log(self) -> str:
        raise NotImplementedError

    def use_later_server(self) -> None:
        """Change to the address that the page tells clients to use, if that is a new one."""

    def disconnect(self) -> None:
        """End its IKE_SAs, including an attempt to connect."""
        with contextlib.suppress(ViciError), self.vici() as vici:
            vici.request("terminate", {"ike": "vpn", "force": "yes", "timeout": 1000})

    def connect(self, *, timeout_ms: int = 15_000) -> bool:
        """Try once to connect, as a user who presses the button."""
        self.disconnect()
        try:
            with self.vici() as vici:
                vici.request("initiate", {"ike": "vpn", "child": "net", "timeout": timeout_ms})
        except ViciError:
            return False
        return self.is_connected()

    def is_connected(self) -> bool:
        """Tell whether it has an IKE_SA, and note its address if so."""
        if session := self.session():
            network = self.user.network
            self.address = str(ip_network(network)[1]) if network else session["local-vips"][0]
        return bool(session)

    def session(self) -> Message:
        """Return its IKE_SA, or nothing if it is not connected."""
        with self.vici() as vici:
            return next((sa for _, sa in vici.list_sas() if sa["state"] == "ESTABLISHED"), {})

    def has_kept(self, spi: str | None) -> bool:
        """Tell whether it has the IKE_SA with this responder's SPI, or a gateway's rekey of it.

        A client that has connected again is the initiator. After a gateway's rekey it is not.
        """
        session = self.session()
        return session.get("responder-spi") == spi or (bool(session) and "initiator" not in session)


class PageClient(Client):
    """A whole Debian host, which the page configures like a gateway: by its files and commands."""

    def __init__(self, user: User, number: int, *, layers: Sequence[Path], scratch: Path) -> None:
        super().__init__(user, number)
        self.host = Gateway(self.line, layers=layers, scratch=scratch)

    def vici(self) -> ViciClient:
        return ViciClient(self.host.running_path("/run/charon.vici"))

    def log(self) -> str:
        return self.host.journal()


class LabClient(Client):
    """Only a charon, which the lab configures. It is starting when the constructor returns."""

    plugins = f"{PLUGINS} {PLUGINS_FOR[Authentication.EAP_MSCHAPV2]}"
    plugin_settings = ""

    def __init__(self, user: User, number: int, *, scratch: Path, ca_certificates: Path) -> None:
        super().__init__(user, number)
        self.line.plug_in()
        settings = charon_settings(
            plugins=self.plugins,
            extra=self.plugin_settings,
            daemon=f"initiator_only = {'yes' if user.is_initiator_only else 'no'}\n{user.settings}",
        )
        self.charon = Charon(self.name, scratch, settings=settings, swanctl=self._swanctl(user.server))
        shutil.copytree(ca_certificates, self.charon.swanctl_directory / "x509ca", dirs_exist_ok=True)
        self.charon.start()

    def vici(self) -> ViciClient:
        return self.charon.vici()

    def log(self) -> str:
        return self.charon.log.read_text(errors="replace")

    def use_later_server(self) -> None:
        if self.user.later_server:
            (self.charon.swanctl_directory / "swanctl.conf").write_text(self._swanctl(self.user.later_server))
            self.charon.load_all()

    def _swanctl(self, server: str) -> str:
        user = self.user
        anywhere = "::" if user.is_ipv6 else "0.0.0.0"
        if not user.has_virtual_ip:
            own, other, kind = "psk", "psk", "ike"
            address, selectors = "", f"local_ts = {user.network}" if user.network else "mode = transport"
        else:
            own, other, kind = "pubkey" if user.has_certificate else "eap-mschapv2", "pubkey", "eap"
            address, selectors = f"vips = {anywhere}", ""
        return f"""
connections {{
    vpn {{
        remote_addrs = {server}
        mobike = {"yes" if user.has_mobike else "no"}
        proposals = {user.ike}
        dpd_delay = {user.dpd_delay_s}
        {address}
        {user.options}
        local {{
            auth = {own}
            id = {user.name}
        }}
        remote {{
            auth = {other}
            id = {SERVER_ID}
        }}
        children {{
            net {{
                {selectors}
                remote_ts = {"dynamic" if user.is_transport else f"{anywhere}/0"}
                esp_proposals = {user.esp}
                {user.child_options}
            }}
        }}
    }}
}}
secrets {{
    {kind}-own {{
        id = {user.name}
        secret = {user.secret}
    }}
}}
"""
