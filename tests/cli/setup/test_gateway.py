"""What `gossipsa setup` does to one host. There is no systemd, so the daemon is not started."""

import os
import re
import shlex
import shutil
import socket
import subprocess
import time
from ipaddress import ip_network

import pytest

from gossipsa.backends import services
from gossipsa.backends.kernel.xfrm.codec import offload_modules
from gossipsa.cli.commands import EXIT_CONFIGURATION, EXIT_FAILED
from gossipsa.cli.setup import terminal
from gossipsa.cli.setup.keepalived.handover import why_not_stop
from gossipsa.cli.setup.mesh import Mesh
from gossipsa.cli.setup.plan.options import SetupOptions
from gossipsa.cli.setup.plan.survey import survey_host
from gossipsa.cli.setup.pools import choose_pools
from gossipsa.cli.setup.verification import drill_advice
from gossipsa.core.swim.settings import WAN
from gossipsa.daemon.doctor import networkd as _networkd
from gossipsa.daemon.doctor.keepalived import Keepalived
from gossipsa.daemon.doctor.keepalived_checks import check_keepalived
from gossipsa.errors import ConfigurationError
from gossipsa.findings import Examination, GatewayDigest
from gossipsa.status import MemberStatus
from gossipsa.wire.trust import OLD_HANDSHAKE_SERIAL
from tests.backends.strongswan.real_charon import needs_charon
from tests.cli.gateway_host import PLUGINS
from tests.cli.setup.plan.test_restart import SITE

pytestmark = needs_charon

FILE = "swanctl/swanctl.conf"
POOL = "charon.plugins.ha.pools.staff"
FIRST = "--yes --service-address 192.0.2.100 --linked-address 10.0.0.100"
WITH_HA_POOLS = f"{FIRST} --set ike.reserve_leases=false"
SWANCTL = """connections {
    staff {
        local_addrs = 192.0.2.10 # outside
        pools = staff
    }
}
pools { staff { addrs = 10.99.0.0/22
    dns = 10.0.0.53 } }
secrets { ike { secret = "a } password" } }
"""
KEEPALIVED = """vrrp_instance vpn {
    interface wan
    advert_int 2
    preempt_delay 300
    track_interface { lan weight 5 }
    track_script { check_dns }
    virtual_ipaddress {
        192.0.2.100/24
        10.0.0.100/24 dev lan
    }
    %s
}
"""


@pytest.fixture(autouse=True)
def _host(gateway, monkeypatch):
    monkeypatch.setattr(services, "has_systemd", lambda unit: False)
    monkeypatch.setattr(terminal, "TERMINAL", gateway.directory / "no-terminal")
    gateway.write(FILE, SWANCTL)


def run(gateway, arguments, *, status=EXIT_FAILED):
    """Returns all output. The status is 1 as long as the operator has yet to start the daemons."""
    given = ("--config", gateway.config, "--name", gateway.config.parent.name, *shlex.split(arguments))
    assert gateway.operator.type("setup", *given) == status, gateway.operator.said
    return f"{gateway.operator.printed}\n{gateway.operator.said}"


def files(gateway):
    """All but charon's log, which grows whenever the kernel reports a change."""
    found = (each for each in gateway.directory.rglob("*") if each.is_file() and each.name != "charon.log")
    return {each: each.read_bytes() for each in found}


def become_second_host(gateway, printed):
    """Returns the options that join the first host."""
    gateway.write("secret", re.search(r"gossipsa-setup:[^']+", printed)[0])
    shutil.rmtree(gateway.config.parent)
    gateway.config = gateway.operator.config("b")
    return f"--yes --join {gateway.directory / 'secret'}"


def test_first_gateway_is_configured_and_a_repeat_changes_nothing(gateway):
    file = gateway.directory / FILE
    file.chmod(0o600)
    printed = run(gateway, WITH_HA_POOLS)
    assert gateway.settings[POOL] == "10.99.0.0/24"
    assert gateway.settings["charon.plugins.attr.dns"] == "10.0.0.53"
    assert "local_addrs = 192.0.2.10,192.0.2.100 # outside" in file.read_text()
    assert "a } password" in file.read_text()
    assert "password" not in printed
    (backup,) = gateway.config.with_name("backup").rglob("swanctl.conf")
    assert backup.read_text() == SWANCTL
    assert {each.stat().st_mode & 0o777 for each in (file, backup)} == {0o600}
    assert (
        OLD_HANDSHAKE_SERIAL in gateway.configuration.keyring(unix_s=int(time.time())).trust.revoked_serials
    )
    before = files(gateway)
    recovery, secret = re.findall(r"gossipsa-(?:setup|authority-key):([^'\s]+)", printed)
    assert not any(each.encode() in data for each in (recovery, secret) for data in before.values())
    assert "gossipsa-authority-key" not in run(gateway, FIRST)
    assert files(gateway) == before
    gateway.restart_charon()
    charon = survey_host().charon
    assert (charon.has_ha, charon.pools, charon.shared_keys) == (True, {}, 1)


@pytest.mark.parametrize("answer", [b"\n", b"no\n", b"y\n"])
def test_only_consent_changes_the_host(gateway, monkeypatch, answer):
    before = files(gateway)
    assert "reserve_leases = true" in run(gateway, "--dry-run", status=0)
    assert "Add --yes" in run(gateway, "")
    keyboard, device = os.openpty()
    monkeypatch.setattr(terminal, "TERMINAL", os.ttyname(device))
    os.write(keyboard, answer)
    run(gateway, "")
    os.close(keyboard)
    os.close(device)
    assert (files(gateway) != before) == (answer == b"y\n")


def test_charon_with_clients_keeps_its_files_until_it_may_restart(gateway):
    gateway.write(FILE, SWANCTL + SITE % "start")
    gateway.restart_charon()
    assert "add --restart-charon" in run(gateway, WITH_HA_POOLS)
    assert "10.99.0.0/22" in (gateway.directory / FILE).read_text()
    assert not gateway.charon_file.exists()
    run(gateway, "--yes --restart-charon")
    assert gateway.settings[POOL] == "10.99.0.0/24"


@pytest.mark.parametrize("copied", ["nothing", "swanctl.conf", "everything"])
def test_second_gateway_follows_the_first(gateway, copied):
    join = become_second_host(
        gateway, run(gateway, f"{WITH_HA_POOLS} --target 10.0.0.53:53 --set swim.profile=wan")
    )
    if copied != "everything":
        gateway.charon_file.unlink()
    if copied == "nothing":
        gateway.write(FILE, SWANCTL)
    run(gateway, join)
    made = gateway.configuration
    assert (made.gateway.addresses.own, made.gateway.addresses.takes) == ((), (ip_network("192.0.2.100"),))
    assert [str(each[0]) for each in made.address_backend.linked.values()] == ["10.0.0.100"]
    assert (made.gateway.swim, str(*made.verify.targets)) == (WAN, "10.0.0.53:53")
    assert gateway.settings[POOL] == str(*made.charon.address_pools) == "10.99.1.0/24"
    assert gateway.settings["charon.plugins.attr.dns"] == "10.0.0.53"
    before = files(gateway)
    assert not any(b"gossipsa-authority-key" in data for data in before.values())
    run(gateway, join)
    assert files(gateway) == before


def test_pools_stay_in_the_file_on_both_gateways(gateway):
    run(gateway, become_second_host(gateway, run(gateway, FIRST)))
    assert (gateway.directory / FILE).read_text() == SWANCTL.replace(".10 #", ".10,192.0.2.100 #")
    assert POOL not in gateway.settings
    assert gateway.configuration.charon.reserve_leases


def test_whole_command_can_be_pasted_and_a_new_invitation_is_a_change(gateway):
    printed = run(gateway, FIRST)
    again = run(gateway, "--invite", status=0)
    join = become_second_host(gateway, printed)
    run(gateway, join)
    gateway.write("secret", re.search(r"echo .*--join", again)[0])
    assert "Replace the mesh identity of b" in run(gateway, join)


def test_oversized_file_is_refused(gateway):
    os.truncate(gateway.directory / FILE, 2 << 30)
    assert "larger than 16 MiB" in run(gateway, FIRST, status=EXIT_CONFIGURATION)
    assert not gateway.config.parent.exists()


def test_address_is_renumbered(gateway):
    run(gateway, FIRST)
    for old, new in (("192.0.2.100", "192.0.2.101"), ("192.0.2.101", "192.0.2.102")):
        run(gateway, f"--yes --linked-address {old}={new}")
        assert f"{old},{new} # outside" in (gateway.directory / FILE).read_text()
        run(gateway, f"--yes --remove-address {old}")
        service = gateway.configuration.gateway.addresses
        assert list(map(str, service.members(*service.own))) == [new, "10.0.0.100"]
        assert old not in gateway.config.read_text()
    assert "is not in" in run(gateway, "--yes --remove-address 192.0.2.7", status=EXIT_CONFIGURATION)
    run(gateway, "--yes --remove-address 192.0.2.102")
    assert not gateway.configuration.gateway.addresses.has_any


def test_unusable_secret_changes_nothing(gateway, monkeypatch):
    join = become_second_host(gateway, run(gateway, FIRST))
    secret = (gateway.directory / "secret").read_text()
    assert "already has a gateway named a" in run(gateway, f"{join} --name a", status=EXIT_CONFIGURATION)
    assert secret[20:60] not in run(gateway, f"--join {secret}", status=EXIT_CONFIGURATION)
    later_s = time.time() + 3_700
    monkeypatch.setattr(time, "time", lambda: later_s)
    assert "expired" in run(gateway, join, status=EXIT_CONFIGURATION)
    gateway.write("secret", secret[:-40])
    assert "paste the whole command" in run(gateway, join, status=EXIT_CONFIGURATION)
    assert not gateway.config.parent.exists()


def test_ipsec_conf_is_edited_where_each_value_is_set(gateway):
    gateway.write(FILE, "")
    text = "conn %%default\n left=%s\n\n rightsourceip=%s # both\n auto=add\nconn a\nconn b\n left=%%any\n"
    gateway.write("ipsec.conf", text % ("192.0.2.10", "10.99.0.0/24, fd00::/120"))
    run(gateway, WITH_HA_POOLS)
    edited = (gateway.directory / "ipsec.conf").read_text()
    assert edited == text % ("192.0.2.10,192.0.2.100", "%clients,%clients2")
    assert list(map(str, gateway.configuration.charon.address_pools)) == ["10.99.0.0/25", "fd00::/121"]


def test_what_setup_cannot_do_safely_is_refused_first(gateway):
    gateway.load(PLUGINS.replace(" ha", ""))
    assert "Add `ha` to the list" in run(gateway, FIRST, status=EXIT_CONFIGURATION)
    gateway.write(FILE, SWANCTL + "connections { b { pools = b } }\npools { b { addrs = 10.98.0.0/24 } }\n")
    assert "different attributes" in run(gateway, WITH_HA_POOLS, status=EXIT_CONFIGURATION)
    assert not gateway.config.parent.exists()


@pytest.mark.parametrize(
    ("is_master", "line", "reason"),
    [(True, "", "Set up the other gateways first"), (False, "notify /bin/true", "stop keepalived and")],
)
def test_keepalived_is_translated_and_stays_while_it_is_needed(gateway, is_master, line, reason):
    gateway.write("keepalived.conf", KEEPALIVED % line)
    if is_master:
        subprocess.run(["ip", "address", "add", "192.0.2.100/24", "dev", "wan"], check=True)
    printed = run(gateway, "--yes")
    assert reason in printed
    assert "track_script check_dns is not copied" in printed
    made = gateway.configuration
    assert bool(made.gateway.addresses.own) == is_master
    assert list(map(str, made.address_backend.group[0].members)) == [
        "192.0.2.100/24 dev wan",
        "10.0.0.100/24 dev lan",
    ]
    assert (made.track.interfaces, made.gateway.swim) == (("lan",), WAN)
    assert made.gateway.takeover.return_after_ns == 300 * 10**9
    assert not gateway.charon_file.exists()


def test_master_may_stop_keepalived_once_the_backup_has(gateway):
    gateway.write("keepalived.conf", KEEPALIVED % "")
    run(gateway, "--yes")
    backup, made = survey_host(), gateway.configuration
    assert why_not_stop(backup, made, Mesh()) is None
    subprocess.run(["ip", "address", "add", "192.0.2.100/24", "dev", "wan"], check=True)
    other = MemberStatus(
        name="b", state="alive", boot="", incarnation=0, round_trip_ms=1, heard_ms_ago=0, site="", zone=""
    )
    for keepalived, may_stop in ((backup.keepalived, False), (Keepalived(), True)):
        findings = tuple(check_keepalived(keepalived, made, used_by_clients=()))
        mesh = Mesh((other,), {"b": Examination(findings=findings, digest=GatewayDigest(unix_s=0))})
        assert (why_not_stop(survey_host(), made, mesh) is None) == may_stop


def test_each_gateway_gets_a_part_that_no_other_uses(gateway):
    survey, shared = survey_host(), {"staff": ip_network("10.99.0.0/22")}

    def part(shared=shared, **others):
        return str(
            choose_pools(survey, SetupOptions(config=gateway.config), shared, others, moves_all=True)["staff"]
        )

    assert part(a=("10.99.0.0/24",), b=("10.99.1.1-10.99.1.254",)) == "10.99.2.0/24"
    assert part(survivor=("10.99.1.0/24",)) == "10.99.2.0/24"
    assert part(last=("10.99.3.0/24",), unfinished=("10.99.0.1-10.99.3.254",)) == "10.99.0.0/24"
    assert part({}, elsewhere=("10.98.0.0/22",)) == "10.99.0.0/22"
    with pytest.raises(ConfigurationError, match="is used by a, b"):
        part(a=("10.99.0.0/23",), b=("10.99.2.0/23",))
    with pytest.raises(ConfigurationError, match="pools of down are unknown"):
        part(down=None)


def test_the_advised_command_gives_a_range_its_drill(gateway):
    gateway.write(FILE, SWANCTL.replace("10.99.0.0/22", "10.99.0.10-10.99.0.200"))
    run(gateway, FIRST)
    _, command, rule = drill_advice(gateway.configuration)
    assert "10.99.0.10-10.99.0.200" in rule
    options = command.replace("gossipsa setup", "--yes").replace("ADDRESS", "10.0.0.53")
    run(gateway, options.replace("UNUSED", "10.99.0.201"))
    assert gateway.configuration.verify.targets
    assert "UNUSED" not in "".join(drill_advice(gateway.configuration))


def test_routed_address_warns_of_what_is_missing_and_passes_its_settings_on(gateway):
    routed = "--yes --address-method route --service-address 198.51.100.1"
    printed = " ".join(run(gateway, f"{routed} --dry-run", status=0).split())
    assert "Add --site NAME now" in printed
    assert "`[track] routes`" in printed
    printed = run(gateway, f"""{routed} --site ams --set 'track.routes=["198.18.0.1"]'""")
    assert "`[track] routes`" not in printed
    assert "Add --site and the name" in printed
    assert "no site" in run(gateway, become_second_host(gateway, printed))
    joined = gateway.configuration
    assert (joined.address_backend.by, joined.address_backend.announce_pools) == ("route", True)
    assert list(map(str, joined.track.routes)) == ["198.18.0.1"]


def test_a_gateway_that_had_a_routed_address_can_change_its_method(gateway):
    run(gateway, "--yes --address-method route --service-address 192.0.2.100")
    run(gateway, "--yes --address-method lan")
    assert not gateway.configuration.address_backend.announce_pools


def test_precautions_are_checked_before_anything_changes(gateway, monkeypatch):
    root = gateway.directory
    for directory in ("modules/esp4_offload", "links"):
        (root / directory).mkdir(parents=True)
    gateway.write("wan.network", "[Match]\nName=wan\n")
    gateway.write(f"links/{socket.if_nametoindex('wan')}", f"NETWORK_FILE={root}/wan.network\n")
    monkeypatch.setattr(offload_modules, "_MODULES", root / "modules")
    monkeypatch.setattr(_networkd, "_LINK_STATES", root / "links")
    monkeypatch.setattr(_networkd, "_DIRECTORIES", ())
    monkeypatch.setattr(_networkd, "is_running", lambda name: True)
    printed = run(gateway, f"{FIRST} --dry-run", status=0)
    assert re.search("warning: .*module esp4_offload", printed)
    for file, setting in (
        ("networkd.conf", "ManageForeignRoutes=no"),
        ("wan.network", "KeepConfiguration=static"),
    ):
        assert (
            f"{file}.d/zz-gossipsa.conf, which takes effect when systemd-networkd next starts:\n  {setting}"
            in printed
        )
    assert not (root / "systemd").exists()
    assert printed.count("KeepConfiguration") == 1
