"""`gossipsa init` on gateways that already exist."""

import os
import re
import stat
import subprocess

import pytest

from gossipsa.cli.commands import EXIT_CONFIGURATION
from gossipsa.cli.setup.plan.new_configuration import CHARON_SETTINGS
from tests.backends.strongswan.real_charon import needs_charon
from tests.cli.gateway_host import PLUGINS, Gateway

pytestmark = needs_charon

SWANCTL = """connections {
    staff {
        local_addrs = 192.0.2.100
        pools = staff
    }
}
pools {
    staff {
        addrs = 10.99.1.0/24
        dns = 10.0.0.53, 10.0.0.54
        split_include = 10.0.0.0/8
    }
}
"""
KEEPALIVED = """vrrp_instance wan {
    interface wan
    virtual_ipaddress {
        192.0.2.100/24
        10.0.0.100/24 dev lan
    }
}
"""


def proposed(said: str, after: str) -> str:
    """The options of the command that init proposes after some words."""
    found = re.search(rf"{after}.*?gossipsa init --config \S+ ([^\n]*)", said, re.DOTALL)
    assert found is not None, said
    return found[1]


def test_addresses_may_have_prefix_lengths_as_in_keepalived(gateway: Gateway) -> None:
    options = "--service-address 192.0.2.100/24 --linked-address 192.0.2.100/24=10.0.0.100/24"
    gateway.init(options)
    gateway.init(f"""{options} --set 'addresses.own=["192.0.2.100/24"]'""")
    assert list(map(str, gateway.configuration.gateway.addresses.own)) == ["192.0.2.100"]


def test_gateway_without_ike_daemon_gets_none_of_its_settings(gateway: Gateway) -> None:
    gateway.init("--set ike.daemon=none")
    assert gateway.configuration.charon is None


def test_settings_are_written_while_charon_is_down_and_touch_no_route_or_policy(gateway: Gateway) -> None:
    umask = os.umask(0o077)
    try:
        assert "charon is not running" in gateway.init()
    finally:
        os.umask(umask)
    assert gateway.charon_file.read_text() == CHARON_SETTINGS
    assert not re.search("install_routes|kernel-netlink", CHARON_SETTINGS)
    assert stat.S_IMODE(gateway.charon_file.stat().st_mode) == 0o644
    assert re.fullmatch(r"gossipsa-request:\S+", gateway.operator.printed)


def test_repeated_run_completes_what_is_missing_and_prints_the_same_request(gateway: Gateway) -> None:
    gateway.init("--site ams1")
    request = gateway.operator.printed
    gateway.charon_file.unlink()
    gateway.init("--dry-run")
    assert CHARON_SETTINGS.strip() in gateway.operator.printed
    assert not gateway.charon_file.exists()
    gateway.init()
    assert (gateway.charon_file.read_text(), gateway.operator.printed) == (CHARON_SETTINGS, request)


def test_options_of_a_repeated_run_are_applied_and_edits_are_kept(gateway: Gateway) -> None:
    gateway.init()
    gateway.config.write_text(gateway.config.read_text() + '\n[log] # mine\nlevel = "debug"\n')
    gateway.config.chmod(0o640)
    gateway.charon_file.write_text(CHARON_SETTINGS.replace("4096", "64 # mine"))
    options = "--advertise 198.51.100.1 --service-address 192.0.2.100 --address-command '/bin/echo a'"
    before = gateway.config.read_text()
    gateway.init(f"{options} --dry-run")
    assert '+advertise = "198.51.100.1:7946"' in gateway.operator.printed
    assert gateway.config.read_text() == before
    gateway.init(options)
    result = gateway.configuration
    assert str(result.gateway.mesh_endpoint) == "198.51.100.1:7946"
    assert (result.address_backend.by, result.address_backend.command) == ("command", ("/bin/echo", "a"))
    assert gateway.settings["charon.plugins.kernel-netlink.roam_events"] == "no"
    assert '[log] # mine\nlevel = "debug"' in gateway.config.read_text()
    assert stat.S_IMODE(gateway.config.stat().st_mode) == 0o640
    assert "64 # mine" in gateway.charon_file.read_text()
    gateway.init("--address-method route --standby-for 192.0.2.96/28")
    assert gateway.configuration.address_backend.command == ()
    assert list(map(str, gateway.configuration.gateway.addresses.takes)) == [
        "192.0.2.100/32",
        "192.0.2.96/28",
    ]


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ("--pool 10.0.0.0/24", "expected NAME=NETWORK"),
        ("--pool a=10.0.0.0/30", "prefix length of 1 to 29"),
        ("--pool a=10.0.0.1/24", "host bits set"),
        ("--pool a=10.0.0.0/24 --pool b=10.0.0.0/25", "overlaps"),
        ("--pool a=10.0.0.0/24 --pool a=10.0.1.0/24", "a pool has one network"),
        ("--service-address 192.0.2.10", "needs a fixed address"),
        ("--service-address 127.0.0.1", "127.0.0.1"),
        ("--address-method command", "needs a command"),
        ("--address-method lan --address-command x", "needs --address-method command"),
        ("--linked-address 192.0.2.100=10.0.0.100", "192.0.2.100"),
        ("--listen 0.0.0.0", "advertise"),
        (f"--site {'x' * 65}", "up to 64"),
    ],
)
def test_option_that_cannot_be_applied_is_refused(gateway: Gateway, options: str, reason: str) -> None:
    gateway.init()
    before = gateway.config.read_text(), gateway.charon_file.read_text()
    assert reason in gateway.init(options, status=EXIT_CONFIGURATION)
    assert (gateway.config.read_text(), gateway.charon_file.read_text()) == before


def test_running_charon_without_vici_is_not_reported_as_stopped(gateway: Gateway) -> None:
    gateway.load(PLUGINS.removesuffix(" vici"))
    gateway.restart_charon()
    said = gateway.init()
    assert "charon is running, but does not answer over VICI" in said
    assert f"Add `vici` to the list `load =` in {gateway.directory}/strongswan.conf" in said
    assert gateway.charon_file.exists()


def test_settings_that_charon_would_not_see_are_reported(gateway: Gateway) -> None:
    gateway.write("strongswan.d/zz.conf", "charon { plugins { kernel-netlink { roam_events = yes } } }")
    assert re.search(r"roam_events = no in \S+/zz.conf", gateway.init("--service-address 192.0.2.100"))
    gateway.write("strongswan.conf", "charon { load_modular = yes }")
    assert f"  include {gateway.charon_file}" in gateway.init()
    assert "load = yes" in gateway.charon_file.read_text()
    (gateway.directory / "strongswan.conf").unlink()
    assert "strongswan.conf was not found" in gateway.init()


def test_newly_installed_forecast_plugin_is_kept_from_breaking_vtis(gateway: Gateway) -> None:
    gateway.restart_charon()
    gateway.write("strongswan.d/forecast.conf", "charon { plugins { forecast { load = yes } } }")
    gateway.init()
    assert gateway.settings["charon.plugins.forecast.load"] == "yes"
    child = "net { remote_ts = 0.0.0.0/0\n mark_out = 1 }"
    gateway.write("swanctl/swanctl.conf", f"connections {{ site {{ children {{ {child} }} }} }}")
    gateway.init()
    assert gateway.settings["charon.plugins.forecast.load"] == "no"


def test_install_routes_of_an_earlier_release_is_pointed_out(gateway: Gateway) -> None:
    gateway.write("strongswan.d/gossipsa.conf", "charon {\n    install_routes = no\n}\n")
    assert "can leave unencrypted" in gateway.init()


def test_other_ike_ports_are_adopted(gateway: Gateway) -> None:
    gateway.write("strongswan.d/ports.conf", "charon {\n port = 1500\n port_nat_t = 14500\n}")
    gateway.init()
    assert (gateway.configuration.ike_probe_port, gateway.configuration.gateway.ike_port) == (1500, 14500)


def test_pair_with_the_ha_plugin_gets_migration_steps_and_no_files(gateway: Gateway) -> None:
    gateway.write(
        "strongswan.d/ha.conf", "charon { plugins { ha {\n local = 10.0.0.10\n remote = 10.0.0.20 } } }"
    )
    said = gateway.init(status=EXIT_CONFIGURATION)
    assert "already synchronises with another node, 10.0.0.20" in said
    assert not gateway.config.parent.exists()
    assert not gateway.charon_file.exists()


@pytest.mark.parametrize("is_master", [True, False])
def test_address_of_keepalived_becomes_a_service_address(gateway: Gateway, *, is_master: bool) -> None:
    gateway.write("keepalived.conf", KEEPALIVED)
    gateway.write("swanctl/swanctl.conf", SWANCTL)
    if is_master:
        subprocess.run(["ip", "address", "add", "192.0.2.100/32", "dev", "wan"], check=True)
    assert "keepalived moves" in gateway.init("--listen 192.0.2.100", status=EXIT_CONFIGURATION)
    said = gateway.init()
    assert str(gateway.configuration.listen) == "192.0.2.10:7946"
    assert list(map(str, gateway.configuration.gateway.ike_addresses)) == ["192.0.2.10"]
    assert ("MASTER (this host)" in said) == is_master
    said = gateway.init(proposed(said, "on the MASTER" if is_master else "on each BACKUP"))
    result = gateway.configuration
    assert list(map(str, result.gateway.addresses.own)) == ["192.0.2.100"] * is_master
    assert [(str(key), str(*each)) for key, each in result.address_backend.linked.items()] == [
        ("192.0.2.100", "10.0.0.100")
    ]
    assert said.index("BACKUP: systemctl disable") < said.index("MASTER:  systemctl disable")


def test_mesh_does_not_listen_at_an_alias_that_may_float(gateway: Gateway) -> None:
    gateway.write("swanctl/swanctl.conf", SWANCTL)
    subprocess.run(["ip", "address", "add", "192.0.2.100/32", "dev", "wan"], check=True)
    gateway.init(proposed(gateway.init(), "an additional address"))
    assert str(gateway.configuration.listen) == "192.0.2.10:7946"
    assert list(map(str, gateway.configuration.gateway.ike_addresses)) == ["192.0.2.10"]


def test_linked_address_of_the_other_family_is_never_taken_for_the_gateways_own(gateway: Gateway) -> None:
    """A gateway that joins gets `linked` as a setting."""
    gateway.write("swanctl/swanctl.conf", SWANCTL)
    gateway.init("""--standby-for 192.0.2.100 --set 'addresses.linked={"192.0.2.100"=["2001:db8::100"]}'""")
    assert not gateway.configuration.finds_ike_addresses


def test_pool_of_swanctl_moves_to_the_ha_plugin_with_its_attributes(gateway: Gateway) -> None:
    gateway.write("swanctl/swanctl.conf", SWANCTL)
    options = proposed(gateway.init(), "forgets the leases")
    assert options == "--pool staff=10.99.1.0/24"
    assert "delete the section `staff { ... }`" in gateway.init(options)
    assert (gateway.directory / "swanctl/swanctl.conf").read_text() == SWANCTL
    gateway.write("swanctl/swanctl.conf", SWANCTL.partition("pools {")[0])
    said = gateway.init("--pool staff=10.99.2.0/24")
    assert not re.search("delete the section|forgets the leases", said)
    assert gateway.configuration.charon is not None
    assert list(map(str, gateway.configuration.charon.address_pools)) == ["10.99.2.0/24"]
    assert gateway.settings["charon.plugins.attr.dns"] == "10.0.0.53, 10.0.0.54"
    assert gateway.settings["charon.plugins.attr.split-include"] == "10.0.0.0/8"
    gateway.restart_charon()
    log = (gateway.directory / "charon.log").read_text()
    assert "loaded HA pool 'staff' 10.99.2.0/24" in log
    assert "timeout 20000ms" in log
    assert "mapping attribute" not in log


def test_attribute_that_would_reach_other_clients_is_not_moved(gateway: Gateway) -> None:
    guests = "connections { guests { pools = guests } }\npools { guests { addrs = 10.98.0.0/24 } }"
    gateway.write("swanctl/swanctl.conf", SWANCTL + guests)
    assert "`dns` (staff: 10.0.0.53, 10.0.0.54) was NOT carried over" in gateway.init(
        "--pool staff=10.99.1.0/24"
    )
    assert "charon.plugins.attr.dns" not in gateway.settings


@pytest.mark.parametrize(
    ("written", "network"),
    [("10.10.10.0/24", "10.10.10.0/24"), ("192.168.43.10-192.168.43.250", "192.168.43.64/26")],
)
def test_pool_of_ipsec_conf_is_found(gateway: Gateway, written: str, network: str) -> None:
    gateway.write("ipsec.conf", f"conn vpn\n auto=add\n rightsourceip={written}\n")
    assert proposed(gateway.init(), "forgets the leases") == f"--pool clients={network}"
    said = gateway.init("--pool clients=10.10.11.0/24")
    assert f"replace {written} with %clients in `rightsourceip=` (conn vpn)" in said
    assert "firewall and NAT rules" in said


def test_a_new_configuration_tracks_the_links_that_have_a_router(gateway: Gateway) -> None:
    subprocess.run(["ip", "route", "add", "10.8.0.0/16", "via", "10.0.0.1"], check=True)
    assert '[track] interfaces = ["lan"]' in gateway.init("--listen 192.0.2.10")
    assert gateway.configuration.track.interfaces == ("lan",)


def test_checks_are_proposed_until_some_are_configured(gateway: Gateway) -> None:
    gateway.init("--listen 192.0.2.10")
    subprocess.run(["ip", "route", "add", "10.8.0.0/16", "via", "10.0.0.1"], check=True)
    said = gateway.init("--listen 192.0.2.10")
    lines = ["[track]", 'interfaces = ["lan"]', 'ping = ["10.0.0.1"]']
    assert all(line in said for line in lines), said
    assert not gateway.configuration.track.has_any
    gateway.config.write_text("\n".join([gateway.config.read_text(), *lines, ""]))
    assert gateway.configuration.track.interfaces == ("lan",)
    assert "[track]" not in gateway.init()
