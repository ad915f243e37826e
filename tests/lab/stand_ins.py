"""Charons in the place of clients that no lab can run: with the proposals, options and limits that are known.

- Windows 11: https://docs.strongswan.org/docs/6.0/interop/windowsClients.html
- Apple: https://developer.apple.com/documentation/networkextension/nevpnikev2securityassociationparameters
- Android: getIkeSaProposals and getChildSaProposals of its VpnIkev2Utils.java

Android's IKE library takes nothing but messages of its own IKE_SAs. Of the others it is not documented
whether they refuse an IKE_SA_INIT that comes to them: none of these does.
"""

import dataclasses
from pathlib import Path

from tests.lab import topology
from tests.lab.certificates import CertificateAuthority
from tests.lab.client_kind import Authentication
from tests.lab.strongswan import CHILD, GATEWAY_ID, PLUGINS, PLUGINS_FOR, Charon, charon_settings


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class StandIn:
    """A kind of client.

    Attributes:
        ike, esp: what it proposes.
        has_mobike: it says that it can move, though it never follows its gateway.
        keep_alive_s: between its NAT keepalives.
        timers: settings of strongswan.conf for its retransmissions.
    """

    name: str
    ike: str
    esp: str
    authentication: Authentication
    has_mobike: bool
    keep_alive_s: int = 20
    timers: str = ""

    @property
    def identity(self) -> str:
        return f"{self.name}@example.org"

    @property
    def password(self) -> str:
        return f"lab-password-of-{self.name}"

    @property
    def secret(self) -> str:
        """For swanctl.conf, at both ends."""
        return f"eap-{self.name} {{\n id = {self.identity}\n secret = {self.password}\n }}\n"

    def charon(
        self, host: topology.ClientHost, scratch: Path, *, authority: CertificateAuthority, gateway: str
    ) -> Charon:
        """Build it. Loading its connection starts it."""
        is_certified = self.authentication is Authentication.CERTIFICATE
        swanctl = f"""
connections {{
    {self.name} {{
        remote_addrs = {gateway}
        mobike = {"yes" if self.has_mobike else "no"}
        vips = 0.0.0.0
        proposals = {self.ike}
        local {{
            auth = {self.authentication.value}
            id = {self.identity}
            {f"certs = {self.identity}.pem" if is_certified else ""}
        }}
        remote {{
            auth = pubkey
            id = {GATEWAY_ID}
        }}
        children {{
            {CHILD} {{
                remote_ts = 0.0.0.0/0
                esp_proposals = {self.esp}
                start_action = start
            }}
        }}
    }}
}}
secrets {{
    {self.secret}
}}
"""
        settings = charon_settings(
            plugins=f"{PLUGINS} {PLUGINS_FOR[Authentication.EAP_MSCHAPV2]}",
            daemon=f"initiator_only = yes\n    keep_alive = {self.keep_alive_s}s\n    follow_redirects = no\n"
            f"    {self.timers}",
        )
        charon = Charon(host.name, scratch, settings=settings, swanctl=swanctl)
        authority.trust(charon.swanctl_directory)
        if is_certified:
            authority.issue(charon.swanctl_directory, self.identity)
        return charon


STAND_INS = (
    StandIn(
        name="windows",
        ike="3des-aes128-aes192-aes256-sha1-sha256-sha384-modp1024",
        esp="aes256-aes128-3des-sha1",
        authentication=Authentication.EAP_MSCHAPV2,
        has_mobike=True,
    ),
    StandIn(
        name="apple",
        ike="aes256gcm16-prfsha256-ecp256,aes256gcm16-prfsha256-modp2048,aes256-sha256-modp2048",
        esp="aes256-sha256",
        authentication=Authentication.CERTIFICATE,
        has_mobike=True,
    ),
    StandIn(
        name="android",
        ike="aes256-aes192-aes128-sha512-sha384-sha256-sha1-prfsha1-modp2048-modp1024",
        esp="aes256-aes192-aes128-sha512-sha384-sha256-sha1",
        authentication=Authentication.EAP_MSCHAPV2,
        has_mobike=True,
        keep_alive_s=10,
        timers="retransmit_timeout = 0.5\n    retransmit_base = 2\n    retransmit_tries = 4",
    ),
)
