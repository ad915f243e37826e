"""Debian's FreeRADIUS on the lab's server, with its own site, policies, SQL schema and queries."""

import dataclasses
import re
import shlex
import shutil
import sqlite3
import subprocess
from collections.abc import Mapping
from contextlib import closing
from pathlib import Path

from tests.lab import other_daemons, topology
from tests.lab.debian_root import DebianRoot
from tests.lab.laboratory import Laboratory
from tests.lab.waiting import wait_until

ROOT = DebianRoot(name="freeradius", suite="trixie", packages=("freeradius",), base=other_daemons.ROOT)
SECRET = "only-for-the-lab"
_STOCK = "etc/freeradius/3.0"
_EAP = "eap {\n default_eap_type = mschapv2\n mschapv2 {\n }\n}\n"


@dataclasses.dataclass(frozen=True, slots=True)
class Row:
    """A row of the table `radacct`."""

    user: str
    is_closed: bool
    cause: str
    seconds: int
    bytes_in: int
    bytes_out: int


class FreeRadius:
    """A server that accepts requests from any address.

    Args:
        users: for each user name, the password and the attributes of the Access-Accept.
    """

    def __init__(self, users: Mapping[str, tuple[str, str]], *, scratch: Path, log: Path) -> None:
        self._directory = scratch / "freeradius"
        self._log = log
        self._process: subprocess.Popen[bytes] | None = None
        etc = self._directory / "etc"
        shutil.copytree(ROOT.path / _STOCK, etc, symlinks=True)
        sql = (etc / "mods-available/sql").read_text().replace('"rlm_sql_null"', '"rlm_sql_sqlite"')
        (etc / "mods-enabled/sql").write_text(sql.replace("/tmp/freeradius.db", "/run/radius.db"))
        (etc / "mods-available/eap").write_text(_EAP)
        (etc / "clients.conf").write_text(f"client gateways {{\n ipaddr = *\n secret = {SECRET}\n}}\n")
        main = re.sub(r"(?m)^\s*(user|group) = freerad$", "", (etc / "radiusd.conf").read_text())
        (etc / "radiusd.conf").write_text(re.sub(r"(?m)^(logdir|run_dir) = .*$", r"\1 = /run", main))
        (etc / "mods-config/files/authorize").write_text(
            "".join(
                f'{name} Cleartext-Password := "{password}"\n\t{reply}\n'
                for name, (password, reply) in users.items()
            )
        )

    def start(self) -> None:
        mount = f"mount --bind {shlex.quote(str(self._directory))} {shlex.quote(str(ROOT.path / 'run'))}"
        server = ROOT.command(["freeradius", "-X", "-d", "/run/etc"])
        enter = ["unshare", "--mount", "sh", "-c", f'{mount} && exec "$@"', "sh", *server]
        starts = self._starts()
        with self._log.open("ab") as log:
            process = self._process = subprocess.Popen(
                ["ip", "netns", "exec", topology.SERVER, *enter], stdout=log, stderr=subprocess.STDOUT
            )
        wait_until(
            lambda: self._starts() > starts or process.poll() is not None, timeout_s=60, what="FreeRADIUS"
        )
        assert process.poll() is None, self._log.read_text()[-1000:]

    def stop(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    def rows(self) -> list[Row]:
        query = (
            "select username, acctstoptime is not null, acctterminatecause, acctsessiontime, "
            "acctinputoctets, acctoutputoctets from radacct order by username, radacctid"
        )
        with closing(sqlite3.connect(self._directory / "radius.db")) as database:
            return [Row(user.partition("@")[0], *more) for user, *more in database.execute(query)]

    def _starts(self) -> int:
        return self._log.read_text(errors="replace").count("Ready to process") if self._log.exists() else 0


def use_radius(lab: Laboratory) -> None:
    """Make the gateways authenticate and account with the server. Call this before they start."""
    plugin = f"""eap-radius {{
            accounting = yes
            accounting_close_on_timeout = no
            servers {{
                lab {{
                    address = {topology.SERVER_ADDRESS}
                    secret = "{SECRET}"
                }}
            }}
        }}
        ha {{"""
    for charon in lab.gateways.values():
        settings, swanctl = charon.directory / "strongswan.conf", charon.swanctl_directory / "swanctl.conf"
        settings.write_text(
            settings.read_text().replace("eap-mschapv2", "eap-radius").replace("ha {", plugin)
        )
        # charon announces a lifetime of Session-Timeout less `over_time` to the client.
        text = swanctl.read_text().replace("auth = eap-mschapv2", "auth = eap-radius")
        swanctl.write_text(text.replace("local_addrs =", "over_time = 5s\n        local_addrs ="))
