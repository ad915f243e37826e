"""Libreswan as a client: a stock pluto of another root, in a namespace of the lab."""

import subprocess
from pathlib import Path

from tests.lab import topology
from tests.lab.other_daemons import OtherDaemon
from tests.lab.strongswan import GATEWAY_ID, ClientConnection
from tests.lab.waiting import wait_until

CONNECTION = "office"
_PROGRAMS = "/usr/libexec/ipsec"


def start_pluto(daemon: OtherDaemon, directory: Path, *, configuration: str, secrets: str) -> None:
    """Start it with the directory that the daemon sees as /run. It logs to `pluto.log` there."""
    for name in ("pluto", "nss"):
        (directory / name).mkdir()
    (directory / "pluto.log").touch()
    (directory / "ipsec.conf").write_text(configuration)
    (directory / "ipsec.secrets").write_text(f"{secrets}\n")
    daemon.run("certutil", "-N", "-d", "sql:/run/nss", "--empty-password")
    daemon.start(
        f"{_PROGRAMS}/pluto",
        *("--nofork", "--config", "/run/ipsec.conf", "--secretsfile", "/run/ipsec.secrets"),
        *("--nssdir", "/run/nss", "--rundir", "/run/pluto", "--logfile", "/run/pluto.log"),
    )


class Pluto(OtherDaemon):
    """One pluto with one connection to a gateway, as its own manual has it for road warriors.

    Args:
        is_mobile: it follows its gateway (`mobike=yes`, which is not the default).
        gateway_address: to which it connects; by default its gateway's own.
    """

    def __init__(
        self,
        host: topology.ClientHost,
        client: ClientConnection,
        scratch: Path,
        *,
        is_mobile: bool = True,
        gateway_address: str | None = None,
    ) -> None:
        run_directory = scratch / f"pluto-{host.name}"
        super().__init__(host, run_directory)
        self.log = run_directory / "pluto.log"
        self._configuration = f"""
config setup
    logfile=/run/pluto.log
    nssdir=/run/nss

conn {CONNECTION}
    left={host.address}
    leftid={client.identity}
    leftmodecfgclient=yes
    right={gateway_address or topology.GATEWAY[client.gateway].address}
    rightid=@{GATEWAY_ID}
    leftsubnet=0.0.0.0/0
    rightsubnet={topology.INNER_NETWORK}
    narrowing=yes
    authby=secret
    keyexchange=ikev2
    ike=aes128-sha2_256;dh31
    esp=aes_gcm128
    esn=yes
    mobike={"yes" if is_mobile else "no"}
    accept-redirect=yes
    auto=add
"""
        self._secrets = f'{client.identity} @{GATEWAY_ID} : PSK "{client.key}"'

    def connect(self, timeout_s: float = 30.0) -> None:
        """Start it and its connection; wait until the CHILD_SA stands, and it has its address."""
        start_pluto(self, self.log.parent, configuration=self._configuration, secrets=self._secrets)
        wait_until(self._has_connection, timeout_s=timeout_s, what="pluto to load its connection")
        self._whack("--name", CONNECTION, "--asynchronous", "--initiate")
        wait_until(
            lambda: bool(self.sas() and self.virtual_addresses()),
            timeout_s=timeout_s,
            what="Libreswan to connect",
        )

    def rekey(self, what: str) -> None:
        """Have it rekey its `ike` or `child` SA."""
        self._whack("--name", CONNECTION, "--asynchronous", f"--rekey-{what}")

    def _has_connection(self) -> bool:
        self.check()
        done = subprocess.run(
            self.inside(f"{_PROGRAMS}/whack", "--rundir", "/run/pluto", "--connectionstatus"),
            capture_output=True,
            text=True,
            check=False,
        )
        return f'"{CONNECTION}"' in done.stdout

    def _whack(self, *options: str) -> None:
        self.run(f"{_PROGRAMS}/whack", "--rundir", "/run/pluto", *options)
