"""What the drill needs to know about a deployment, beyond its manual page."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from tests.lab.acceptance.clients import ACCESS, PUBLIC_ADDRESSES, Client, User
from tests.lab.acceptance.console import Operator
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.images import gateway_image
from tests.lab.acceptance.manual import Step, read_page
from tests.lab.acceptance.network import Node, Port, Switch
from tests.lab.acceptance.traffic import Flow
from tests.lab.certificates import CertificateAuthority
from tests.lab.clear_text import ClearPacket
from tests.lab.debian_root import DebianRoot
from tests.lab.systems import System

CHECK = "Check the result"
"""The section that is followed once all clients are connected."""
INTERNET = "internet"
UPLINK = Switch("uplink")
"""Carries all traffic between clients and gateways."""
ACCESS_ROUTER = Node(ACCESS, [Port("uplink", "100.65.0.2/24", UPLINK)], ["default via 100.65.0.1"])


def internet(ports: Sequence[Port], routes: Sequence[str] = ()) -> Node:
    """Return the router between the clients' access router and the given links."""
    uplink = Port("uplink", "100.65.0.1/24", UPLINK)
    return Node(INTERNET, [uplink, *ports], [f"{PUBLIC_ADDRESSES} via 100.65.0.2", *routes])


class Deployment:
    """A network with gateways and users. The first gateway is the first to lose power."""

    page: str
    """Its path from docs, without the suffix."""
    earlier_page = ""
    """A page that the reader has followed before."""
    alternative = ""
    """The heading of the page's subsections that do not apply."""
    ike_daemon: str
    gateways: Sequence[Node]
    users: Sequence[User]
    page_users: Sequence[User] = ()
    """Users whose hosts the page configures."""
    newcomers: tuple[User, User]
    """One connects after the first gateway has rebooted, the other after the second power cut."""
    server: str
    """The address that every client pings."""
    api_delay_s = 0.0
    script_delay_s = 0.0
    """How long after a takeover clients may wait for updown scripts to open the firewall."""
    roots: Sequence[DebianRoot] = ()
    """Root file systems of other servers in the network."""

    @classmethod
    def image(cls, system: System) -> DebianRoot:
        """Return the disk image of its hosts."""
        return gateway_image(system, cls.ike_daemon)

    @classmethod
    def sections(cls) -> dict[str, list[Step]]:
        """Return the steps by the heading of their section. Only the last page's result is checked."""
        sections: dict[str, list[Step]] = {}
        for page in filter(None, (cls.earlier_page, cls.page)):
            sections.pop(CHECK, None)
            read = read_page(page, [each.name for each in cls.gateways], skip=cls.alternative)
            for heading, steps in read.items():
                sections.setdefault(heading, []).extend(steps)
        return sections

    def build_network(self, scratch: Path) -> None:
        """Create everything except gateways and clients."""
        raise NotImplementedError

    def equip(self, gateway: Gateway, authority: CertificateAuthority) -> None:
        """Add what the page assumes and does not show, such as keys and user accounts."""
        raise NotImplementedError

    def equip_client(self, host: Gateway, authority: CertificateAuthority) -> None:
        """Add what the page assumes on the host of one of its users."""

    def is_routed(self, gateway: Gateway) -> bool:
        """Tell whether routers have picked up a gateway that has just booted."""
        return True

    def flows(self, clients: Mapping[str, Client], gateways: Sequence[Gateway]) -> list[Flow]:
        """Return the traffic that must survive, given the connected clients and the gateways that stay up."""
        return [Flow(f"{name} > server", name, each.address, self.server) for name, each in clients.items()]

    def try_faults(self, operator: Operator) -> dict[str, Any]:
        """Break and repair things before the first power cut. Returns what the operator saw."""
        return {}

    def finish(self, operator: Operator, survivors: Sequence[Gateway]) -> dict[str, Any]:
        """Return further findings after the last power cut. Clients may now be disconnected."""
        return {}

    def is_expected(self, packet: ClearPacket) -> bool:
        """Tell whether an unencrypted packet on an outside link is part of the deployment."""
        return False
