"""Stock strongSwan clients, each on a host of its own behind one access router."""

import dataclasses
from ipaddress import ip_network
from pathlib import Path

from tests.lab.acceptance.network import ip, shell
from tests.lab.certificates import CertificateAuthority
from tests.lab.client_kind import Authentication
from tests.lab.strongswan import PLUGINS, PLUGINS_FOR, Charon, charon_settings
from tests.lab.vici_client import Message, ViciError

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
    """

    name: str
    server: str
    later_server: str = ""
    is_behind_nat: bool = False
    has_mobike: bool = True
    network: str = ""

    @property
    def secret(self) -> str:
        return f"secret-of-{self.name}"


class Client:
    """The host of one user. Its charon is starting when the constructor returns."""

    def __init__(self, user: User, number: int, *, scratch: Path, authority: CertificateAuthority) -> None:
        self.user = user
        self.name = user.name
        self.public_address = f"100.64.{number}.2"
        self.address = ""
        """Its address inside the tunnel, once it has connected."""
        self._plug_in(f"192.168.{number}" if user.is_behind_nat else f"100.64.{number}")
        settings = charon_settings(plugins=f"{PLUGINS} {PLUGINS_FOR[Authentication.EAP_MSCHAPV2]}")
        self.charon = Charon(self.name, scratch, settings=settings, swanctl=self._swanctl(user.server))
        authority.trust(self.charon.swanctl_directory)
        self.charon.start()

    def use_later_server(self) -> None:
        if self.user.later_server:
            (self.charon.swanctl_directory / "swanctl.conf").write_text(self._swanctl(self.user.later_server))
            self.charon.load_all()

    def connect(self) -> bool:
        """Try once to connect, as a user who presses the button."""
        try:
            with self.charon.vici() as vici:
                if self.session():
                    vici.request("terminate", {"ike": "vpn", "force": "yes", "timeout": 1000})
                vici.request("initiate", {"ike": "vpn", "child": "net", "timeout": 15_000})
        except ViciError:
            return False
        network = self.user.network
        self.address = str(ip_network(network)[1]) if network else self.session()["local-vips"][0]
        return True

    def session(self) -> Message:
        """Return its IKE_SA, or nothing if it is not connected."""
        return next((sa for _, sa in self.charon.sas() if sa["state"] == "ESTABLISHED"), {})

    def _plug_in(self, subnet: str) -> None:
        shell(f"ip netns add {self.name}")
        ip(
            ACCESS,
            f"link add {self.name} up type veth peer name eth0 netns {self.name}",
            f"address add {subnet}.1/24 dev {self.name}",
        )
        own = ["link set lo up", "link set eth0 up", f"address add {subnet}.2/24 dev eth0"]
        if self.user.network:
            own.append(f"address add {ip_network(self.user.network)[1]}/32 dev lo")
        ip(self.name, *own, f"route add default via {subnet}.1")
        if self.user.is_behind_nat:
            # Only replies get back in: nothing else is translated, and the public address has no route.
            translate = f"-s {subnet}.2 -p udp -j SNAT --to {self.public_address}:20000-40000"
            shell(f"iptables-legacy -t nat -A POSTROUTING {translate}", namespace=ACCESS)

    def _swanctl(self, server: str) -> str:
        user = self.user
        if user.network:
            own, other, kind = "psk", "psk", "ike"
            address, selectors = "", f"local_ts = {user.network}"
        else:
            own, other, kind = "eap-mschapv2", "pubkey", "eap"
            address, selectors = "vips = 0.0.0.0", ""
        return f"""
connections {{
    vpn {{
        remote_addrs = {server}
        mobike = {"yes" if user.has_mobike else "no"}
        proposals = aes256gcm16-prfsha384-ecp384
        {address}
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
                remote_ts = 0.0.0.0/0
                esp_proposals = aes256gcm16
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
