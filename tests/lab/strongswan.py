"""Stock charons for the lab: their configuration, their start and end, and questions to them."""

import dataclasses
import os
import signal
import subprocess
from collections.abc import Sequence
from pathlib import Path

from gossipsa.backends.strongswan.settings import IKE_SA_TABLE_SIZE, UNUSED_MARK
from tests.lab import topology
from tests.lab.certificates import CertificateAuthority
from tests.lab.client_kind import Authentication, ClientKind
from tests.lab.vici_client import Message, ViciClient, ViciError
from tests.lab.waiting import wait_until

CHARON = "/usr/lib/ipsec/charon"
PLUGINS = "random nonce aes sha1 sha2 hmac kdf gcm curve25519 kernel-netlink socket-default vici"
_CERTIFICATE_PLUGINS = "openssl pem pkcs1 pkcs8 x509 pubkey constraints"
PLUGINS_FOR = {
    Authentication.SHARED_KEY: "",
    Authentication.CERTIFICATE: _CERTIFICATE_PLUGINS,
    # MSCHAPv2 is made of MD4 and DES, which gcrypt still has.
    Authentication.EAP_MSCHAPV2: f"{_CERTIFICATE_PLUGINS} gcrypt eap-identity eap-mschapv2",
}
GATEWAY_ID = "gw.example.org"
CONNECTION = "roadwarriors"
CHILD = "net"
IKE_PROPOSAL = "aes128-sha256-x25519"
ESP_PROPOSAL = "aes128gcm16-esn"
# With a group, rekeys of the CHILD_SA make a Diffie-Hellman exchange of their own.
ESP_PROPOSAL_PFS = "aes128gcm16-x25519-esn"
_STOP_TIMEOUT_S = 90.0
"""As in systemd."""
_POOL_ADDRESSES = 254


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class ClientConnection:
    """One client: a connection, an identity and a key of its own in a client host's charon.

    Attributes:
        name: connection name, and the local part of its identity.
        gateway: name of the gateway that it is configured to connect to.
        waits: it connects when it is told to.
    """

    name: str
    gateway: str
    waits: bool = False

    @property
    def identity(self) -> str:
        return f"{self.name}@example.org"

    @property
    def esp_proposal(self) -> str:
        """Every second client wants perfect forward secrecy."""
        return ESP_PROPOSAL_PFS if int(self.name[-1]) % 2 else ESP_PROPOSAL

    @property
    def key(self) -> str:
        return f"lab-key-of-{self.name}"


def client_connections(
    prefix: str, gateway: str, count: int, *, wait: bool = False
) -> tuple[ClientConnection, ...]:
    """Name count clients of a gateway."""
    return tuple(
        ClientConnection(name=f"{prefix}{number:03d}", gateway=gateway, waits=wait) for number in range(count)
    )


class Charon:
    """One charon in one namespace, with its own /run."""

    def __init__(self, namespace: str, scratch: Path, *, settings: str, swanctl: str) -> None:
        self.namespace = namespace
        self.directory = scratch / f"charon-{namespace}"
        self.run_directory = self.directory / "run"
        self.run_directory.mkdir(parents=True, exist_ok=True)
        self.log = self.directory / "charon.log"
        (self.directory / "strongswan.conf").write_text(settings.replace("@LOG@", str(self.log)))
        self.swanctl_directory = self.directory / "swanctl"
        for name in ("x509", "x509ca", "private"):
            (self.swanctl_directory / name).mkdir(parents=True, exist_ok=True)
        (self.swanctl_directory / "swanctl.conf").write_text(swanctl)
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def vici_path(self) -> Path:
        return self.run_directory / "charon.vici"

    @property
    def pid(self) -> int | None:
        return self._process.pid if self._process else None

    def add(self, connections: str, *, identities: str, secret: str) -> None:
        """Give it more connections before it is started, and the key that they share."""
        file = self.swanctl_directory / "swanctl.conf"
        secrets = f"secrets {{\n ike-added {{\n id = {identities}\n secret = {secret}\n }}\n}}"
        file.write_text(f"{file.read_text()}\nconnections {{{connections}\n}}\n{secrets}\n")

    def start(self) -> None:
        """Start it and return at once; `wait_ready` tells when it answers."""
        self.vici_path.unlink(missing_ok=True)
        (self.run_directory / "charon.pid").unlink(missing_ok=True)
        bind = f"mount --bind {self.run_directory} /run && exec {CHARON}"
        self._process = subprocess.Popen(
            ["ip", "netns", "exec", self.namespace, "unshare", "--mount", "sh", "-c", bind],
            env={**os.environ, "STRONGSWAN_CONF": str(self.directory / "strongswan.conf")},
            stdout=(self.directory / "stdout").open("wb"),
            stderr=subprocess.STDOUT,
        )

    def wait_ready(self, timeout_s: float = 30.0) -> None:
        """Wait until it answers on VICI, then load its connections and secrets."""
        wait_until(self.answers, timeout_s=timeout_s, what=f"charon of {self.namespace} to answer")
        self.load_all()

    def answers(self) -> bool:
        """Tell whether it answers on VICI. Raises RuntimeError if it has ended."""
        if self._process is not None and self._process.poll() is not None:
            raise RuntimeError(f"charon of {self.namespace} ended: {(self.directory / 'stdout').read_text()}")
        try:
            with self.vici() as vici:
                vici.request("version")
        except OSError, ViciError:
            return False
        return True

    def load_all(self) -> None:
        """Load connections and secrets, as the service's start-up script does."""
        subprocess.run(
            ["swanctl", "--load-all", "--noprompt", "--uri", f"unix://{self.vici_path}"],
            env={
                **os.environ,
                "SWANCTL_DIR": str(self.swanctl_directory),
                "STRONGSWAN_CONF": str(self.directory / "strongswan.conf"),
            },
            check=True,
            capture_output=True,
        )

    def kill(self) -> None:
        """Kill it outright: no goodbye to its peers, SAs and policies left in the kernel."""
        if self._process is not None:
            self._process.send_signal(signal.SIGKILL)
            self._process.wait()
            self._process = None

    def stop(self) -> None:
        """End it as its service does: it has time to delete its SAs, and to tell its peers."""
        if self._process is not None:
            self._process.terminate()
            self._process.wait(_STOP_TIMEOUT_S)
            self._process = None

    def vici(self) -> ViciClient:
        return ViciClient(self.vici_path)

    def established_children(self) -> int:
        """Count the CHILD_SAs that are installed."""
        return sum(
            child.get("state") == "INSTALLED"
            for _, fields in self.sas()
            if fields["state"] == "ESTABLISHED"
            for child in fields.get("child-sas", {}).values()
        )

    def sas(self) -> list[tuple[str, Message]]:
        """Return every IKE_SA as VICI's list-sas has it."""
        with self.vici() as vici:
            return vici.list_sas()


def gateway_charon(
    gateway: topology.Gateway,
    scratch: Path,
    *,
    clients: Sequence[ClientConnection],
    kind: ClientKind,
    authority: CertificateAuthority | None = None,
    segment_count: int = 16,
    has_ha_pool: bool = False,
) -> Charon:
    """Build a gateway's charon, which accepts every client given whichever gateway it is configured for.

    Args:
        authority: issues its certificate, where clients want one.
        has_ha_pool: virtual addresses come from a pool of the plugin ha.
    """
    settings = charon_settings(
        plugins=f"{PLUGINS} {PLUGINS_FOR[kind.authentication]} ha",
        extra=f"""
        ha {{
            local = 127.0.0.2
            remote = 127.0.0.1
            monitor = no
            resync = yes
            fifo_interface = no
            segment_count = {segment_count}
            pools {{
                marks = {gateway.pool}
            }}
        }}
        kernel-netlink {{
            spdh_thresh {{
                ipv4 {{
                    lbits = 0
                }}
                ipv6 {{
                    lbits = 0
                }}
            }}
            {f"fwmark = {UNUSED_MARK}" if kind.has_large_pools else ""}
            roam_events = {"yes" if kind.service is None else "no"}
        }}""",
        # Gateways forward; what leads to clients are the routes that gossipsa adds.
        daemon=f"""install_routes = {"yes" if kind.installs_routes else "no"}
    process_route = {"no" if kind.has_large_pools else "yes"}""",
    )
    pool = gateway.pool if len(clients) <= _POOL_ADDRESSES else gateway.large_pool
    pools = {4: ("leases", pool), 6: ("leases-6", gateway.pool_6)}
    leases = [pools[version] for version in kind.inside]
    swanctl = f"""
connections {{
    {CONNECTION} {{
        local_addrs = {",".join(_local_addresses(gateway, kind))}
        {"" if kind.has_ike_rekeys else "rekey_time = 0"}
        pools = {"marks" if has_ha_pool else ",".join(name for name, _ in leases)}
        proposals = {IKE_PROPOSAL}
        local {{
            {_gateway_authentication(kind)}
            id = {GATEWAY_ID}
        }}
        remote {{
            auth = {kind.authentication.value}
            id = %any
            {"eap_id = %any" if kind.authentication is Authentication.EAP_MSCHAPV2 else ""}
        }}
        children {{
            {CHILD} {{
                local_ts = {kind.inner_networks}
                esp_proposals = {ESP_PROPOSAL},{ESP_PROPOSAL_PFS}
            }}
        }}
    }}
}}
pools {{
    {"".join(f"{name} {{ addrs = {network} }}" for name, network in leases)}
}}
{_secrets(clients, kind)}
"""
    charon = Charon(gateway.name, scratch, settings=settings, swanctl=swanctl)
    if authority is not None:
        authority.trust(charon.swanctl_directory)
        authority.issue(charon.swanctl_directory, GATEWAY_ID)
    return charon


def client_charon(
    host: topology.ClientHost,
    scratch: Path,
    *,
    clients: Sequence[ClientConnection],
    kind: ClientKind,
    authority: CertificateAuthority | None = None,
) -> Charon:
    """Build a client host's charon. Loading its connections starts them all at once, but for those that wait.

    Args:
        authority: issues the clients' certificates, and is trusted, where they have or want one.
    """
    connections = "\n".join(_client_connection(client, kind) for client in clients)
    swanctl = f"connections {{\n{connections}\n}}\n{_secrets(clients, kind)}"
    # All clients share one address: a route for each virtual address in charon's table would be the
    # same route many times. The default route serves them all.
    plugins = f"{PLUGINS} {PLUGINS_FOR[kind.authentication]}"
    settings = charon_settings(plugins=plugins, extra="", daemon="install_routes = no")
    charon = Charon(host.name, scratch, settings=settings, swanctl=swanctl)
    if authority is not None:
        authority.trust(charon.swanctl_directory)
        if kind.authentication is Authentication.CERTIFICATE:
            for client in clients:
                authority.issue(charon.swanctl_directory, client.identity)
    return charon


def _local_addresses(gateway: topology.Gateway, kind: ClientKind) -> list[str]:
    """Where a gateway accepts clients: at service addresses of all gateways, since they may come to it."""
    addresses = [gateway.outside(kind.outside)]
    if kind.service is not None:
        addresses += [each.service(kind.outside) for each in topology.GATEWAYS]
    return addresses


def _gateway_authentication(kind: ClientKind) -> str:
    if kind.authentication is Authentication.SHARED_KEY:
        return "auth = psk"
    return f"auth = pubkey\n            certs = {GATEWAY_ID}.pem"


def _client_authentication(client: ClientConnection, kind: ClientKind) -> str:
    lines = [f"auth = {kind.authentication.value}"]
    if kind.authentication is Authentication.CERTIFICATE:
        lines.append(f"certs = {client.identity}.pem")
    return "\n            ".join(lines)


def _client_connection(client: ClientConnection, kind: ClientKind) -> str:
    any_address = {4: "0.0.0.0", 6: "::"}
    has_own_address = kind.is_half_masqueraded and client.gateway == "a" and kind.has_nat(client.name)
    return f"""
    {client.name} {{
        remote_addrs = {kind.gateway_address(topology.GATEWAY[client.gateway])}
        {f"local_addrs = {topology.SECOND_ADDRESS}" if has_own_address else ""}
        mobike = {"yes" if kind.follows(client.name) else "no"}
        vips = {",".join(any_address[version] for version in kind.inside)}
        proposals = {IKE_PROPOSAL}
        local {{
            {_client_authentication(client, kind)}
            id = {client.identity}
        }}
        remote {{
            auth = {"psk" if kind.authentication is Authentication.SHARED_KEY else "pubkey"}
            id = {GATEWAY_ID}
        }}
        children {{
            {CHILD} {{
                remote_ts = {kind.inner_networks}
                esp_proposals = {client.esp_proposal}
                start_action = {"none" if client.waits else "start"}
            }}
        }}
    }}"""


def _secrets(clients: Sequence[ClientConnection], kind: ClientKind) -> str:
    if kind.authentication is Authentication.CERTIFICATE:
        return ""
    section = "ike" if kind.authentication is Authentication.SHARED_KEY else "eap"
    entries = "".join(
        f"""
    {section}-{client.name} {{
        id = {client.identity}
        secret = {client.key}
    }}"""
        for client in clients
    )
    return f"secrets {{{entries}\n}}"


def charon_settings(*, plugins: str, extra: str = "", daemon: str = "") -> str:
    """strongswan.conf: plugins to load, their own settings, and settings of the daemon."""
    # swanctl would load every plugin there is, which costs seconds under user-mode Linux.
    return f"""
swanctl {{
    load = random nonce {_CERTIFICATE_PLUGINS if _CERTIFICATE_PLUGINS in plugins else ""}
}}
charon {{
    load_modular = no
    load = {plugins}
    threads = 16
    reuse_ikesa = no
    ikesa_table_size = {IKE_SA_TABLE_SIZE}
    # Every client of the lab comes from one address at the same time.
    dos_protection = no
    {daemon}
    plugins {{{extra}
    }}
    filelog {{
        lab {{
            path = @LOG@
            time_format = %s
            time_add_ms = yes
            default = 1
            net = 0
            enc = 0
            flush_line = yes
        }}
    }}
}}
"""
