"""The cloud VMs with RADIUS, and a firewall that only updown scripts open, under the packaged unit's sandbox.

Laptops use `leftfirewall=yes`. Phones use a script that writes a file,
as docs/reference/applications.md describes.
"""

import dataclasses
import re
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from tests.lab import freeradius
from tests.lab.acceptance.cloud import CloudVms
from tests.lab.acceptance.console import Operator
from tests.lab.acceptance.deployment import CHECK
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.manual import DOCS, Command, Edit, File, Step

_RADIUS_FILE = "/etc/strongswan.d/radius.conf"
_RADIUS = f"""charon {{
    plugins {{
        eap-radius {{
            accounting = yes
            servers {{
                main {{
                    address = {CloudVms.server}
                    secret = {freeradius.SECRET}
                }}
            }}
        }}
    }}
}}
"""
_LOG = "/var/log/vpn-sessions/log"
_SCRIPT = f"""#!/bin/sh -e
case $PLUTO_VERB in up*) action=-I;; *) action=-D;; esac
match="-m policy --pol ipsec --reqid $PLUTO_REQID"
iptables $action FORWARD -s "$PLUTO_PEER_CLIENT" $match --dir in -j ACCEPT
iptables $action FORWARD -d "$PLUTO_PEER_CLIENT" $match --dir out -j ACCEPT
echo "$PLUTO_VERB $PLUTO_XAUTH_ID" >> {_LOG}
"""
_PHONES = """    leftfirewall=yes

conn phones
    also=staff
    left=172.31.1.100
    leftfirewall=no
    leftupdown=/usr/local/sbin/log-session
"""


def _switch_over(host: str) -> list[Step]:
    (override,) = re.findall(r"```ini\n(.*?)```", (DOCS / "reference/applications.md").read_text(), re.DOTALL)
    fixed_rules = "-A FORWARD -s 10.10.10.0/24 -m policy --dir in"
    return [
        File(host, _RADIUS_FILE, _RADIUS),
        File(host, "/usr/local/sbin/log-session", _SCRIPT),
        File(host, "/etc/systemd/system/gossipsa.service.d/override.conf", override),
        File(host, "/etc/tmpfiles.d/sessions.conf", f"r! {_LOG}\n"),
        # An unprivileged charon cannot run iptables.
        File(host, "/etc/strongswan.d/user.conf", ""),
        Edit(
            host, "/etc/ipsec.conf", (("eap-mschapv2", "eap-radius"), ("auto=add\n", f"auto=add\n{_PHONES}"))
        ),
        Edit(host, "/etc/iptables/rules.v4", ((fixed_rules, f"-A FORWARD -j DROP\n{fixed_rules}"),)),
        Command(host, f"chmod +x /usr/local/sbin/log-session && mkdir {Path(_LOG).parent}"),
        # A host that has not used iptables since it booted has no lock file.
        Command(host, "iptables-restore /etc/iptables/rules.v4 && rm -f /run/xtables.lock"),
        Command(host, "systemctl daemon-reload"),
    ]


class CloudWithPlugins(CloudVms):
    script_delay_s = 1.5
    roots = (freeradius.ROOT,)

    @classmethod
    def sections(cls) -> dict[str, list[Step]]:
        sections = super().sections()
        first, second = sections["Switch over"]
        # A drill runs no script for its synthetic client, and so reports that it could not check.
        without_drills = first.text.replace(f"--target {cls.server}", "--set 'verify.targets=[]'")
        sections["Switch over"] = [
            *(step for each in cls.gateways for step in _switch_over(each.name)),
            Command(first.host, without_drills),
            second,
        ]
        sections[CHECK].remove(Command("south", f"gossipsa verify {cls.server}"))
        return sections

    def build_network(self, scratch: Path) -> None:
        super().build_network(scratch)
        everyone = (*self.users, *self.newcomers)
        users = {each.name: (each.secret, "Acct-Interim-Interval = 60") for each in everyone}
        self._radius = freeradius.FreeRadius(users, scratch=scratch, log=scratch / "freeradius.log")
        self._radius.start()

    def try_faults(self, operator: Operator) -> dict[str, Any]:
        """Change the RADIUS settings in the standby's files. Its charon does not read them again."""
        self._doctor = {}
        for name, text in (
            ("no server", ""),
            ("unknown name", _RADIUS.replace(self.server, "radius.invalid")),
            ("repaired", _RADIUS),
        ):
            operator.follow(
                [File("south", _RADIUS_FILE, text), Command("south", "systemctl reload gossipsa")]
            )
            time.sleep(2)
            self._doctor[name] = " ".join(operator.type("north", "gossipsa doctor --all").stdout.split())
        return {}

    def finish(self, operator: Operator, survivors: Sequence[Gateway]) -> dict[str, Any]:
        (last,) = survivors

        def rules() -> int:
            return operator.type(last.name, "iptables -S").stdout.count("--reqid")

        rules_before = rules()
        operator.type(last.name, 'for conn in staff phones; do ipsec down "$conn[*]" > /dev/null; done')
        time.sleep(6)
        boot = last.journal().rpartition("Reached target sysinit.target")[2]
        logged = [line.split() for line in last.path(_LOG).read_text().splitlines()]
        return {
            "updown": {
                "rules_before": rules_before,
                "rules_left": rules(),
                "run_by_gossipsa": re.findall(r"updown-run.* of `(.*?)`", boot),
                "failures": re.findall(r"updown-failed.*", boot),
                "logged": {
                    verb: [user for each, user in logged if each == verb]
                    for verb in ("up-client", "down-client")
                },
            },
            "radius": {"rows": list(map(dataclasses.asdict, self._radius.rows())), "doctor": self._doctor},
        }
