"""What `gossipsa setup` makes of keepalived's configurations."""

import re
import tomllib

import pytest

from gossipsa.cli.commands import EXIT_CONFIGURATION
from tests.cli.setup.test_gateway import _host, become_second_host, pytestmark, run

__all__ = ["_host", "pytestmark"]


def instance(name, device, addresses, more=""):
    return f"vrrp_instance {name} {{; interface {device}; virtual_ipaddress {{ {addresses} }}; {more}; }};"


def outer(more=""):
    return instance("out", "wan", "192.0.2.100/24", more)


OUTER, INNER = "192.0.2.100/24 dev wan", "10.0.0.100 dev lan"
INSIDE = instance("in", "lan", "10.0.0.100")
SECOND = instance("out2", "wan", "192.0.2.101", "priority 9") + instance(
    "in2", "lan", "10.0.0.101", "priority 9"
)
TWO = [[OUTER, INNER], ["192.0.2.101 dev wan", "10.0.0.101 dev lan"]]
RESTARTS = """#!/bin/sh
STATE=$3
case "$STATE" in
    "MASTER") /usr/sbin/ipsec restart ;;  # fresh tunnels
    BACKUP|FAULT)
        systemctl stop strongswan-starter.service 2>&1 | logger
        ;;
    *) echo "what is $STATE?"; exit 1
esac
"""


def translated(gateway, text, options=""):
    gateway.write("keepalived.conf", text.replace(";", "\n"))
    assert "setup is not finished" in run(gateway, f"--yes {options}")
    return tomllib.loads(gateway.config.read_text())


def refusal(gateway, text, options=""):
    gateway.write("keepalived.conf", text.replace(";", "\n"))
    printed = run(gateway, f"--yes {options}", status=EXIT_CONFIGURATION)
    assert not gateway.config.parent.exists()
    return printed


@pytest.mark.parametrize(
    ("text", "groups"),
    [
        (INSIDE + outer("use_vmac; priority 7"), [[OUTER, INNER]]),
        (outer() + INSIDE + SECOND, TWO),
        (
            "vrrp_sync_group a { group { in; out } }; vrrp_sync_group b { group { in2 out2 } };"
            + outer()
            + INSIDE
            + SECOND,
            TWO,
        ),
        (
            instance("a", "lan", "fe80::1/64; 2001:db8::1/64 dev wan") + outer(),
            [[OUTER, "2001:db8::1/64 dev wan", "fe80::1/64 dev lan"]],
        ),
        (
            instance("a", "wan", "203.0.113.2/29 brd + dev v1 label v1:0 scope global", "use_vmac v1"),
            [["203.0.113.2/29 dev wan"]],
        ),
    ],
    ids=["no sync group", "by priority", "two sync groups", "dual stack", "options"],
)
def test_groups(gateway, text, groups):
    assert [each["addresses"] for each in translated(gateway, text)["addresses"]["group"]] == groups


def test_routes_scripts_and_checks(gateway):
    made = translated(
        gateway,
        'global_defs { script_user nobody; vrrp_strict }; vrrp_script up { script "ping -c 1 10.0.0.1" };'
        "vrrp_sync_group all { group { out }; notify \"/bin/echo 'a # {b}'\" };"
        + outer(
            'track_script { up }; notify_master "/bin/echo up" daemon daemon; virtual_routes {'
            "src 192.0.2.100 to 0.0.0.0/0 gw 192.0.2.1 metric 5 table main; blackhole 10.9.0.1/16 }"
        ),
    )
    assert made["addresses"]["group"][0]["routes"] == [
        "0.0.0.0/0 via 192.0.2.1 src 192.0.2.100 metric 5",
        "blackhole 10.9.0.0/16",
    ]
    assert [
        (each["command"][1], each["user"], each.get("on"), each.get("name")) for each in made["notify"]
    ] == [
        ("up", "daemon", "master", None),
        ("a # {b}", "nobody", None, "all"),
    ]
    assert made["track"]["ping"] == ["10.0.0.1"]


@pytest.mark.parametrize(
    "text",
    [
        RESTARTS,
        f"{RESTARTS}move-elastic-ip\n",
        "UNIT=strongswan\nsystemctl restart $UNIT",
        "if [ $3 = MASTER ]; then verb=restart; else verb=stop; fi\nsystemctl $verb strongswan",
        "for unit in bird strongswan; do\n systemctl restart $unit\ndone",
    ],
)
@pytest.mark.parametrize("command", ["%s", "/bin/sh -e %s", "/bin/sh -c '%s MASTER'"])
def test_script_that_restarts_strongswan_is_never_copied(gateway, text, command):
    gateway.write("notify", text)
    (script := gateway.directory / "notify").chmod(0o755)
    configuration = outer(f'notify "{command % script}"')
    assert re.search(rf"{script}:\d mentions strongSwan", refusal(gateway, configuration))
    assert "notify" not in translated(gateway, configuration, "--ignore-keepalived notify")


def test_only_a_plain_command_for_strongswan_is_dropped_without_asking(gateway):
    assert "its command mentions" in refusal(gateway, outer("notify_fault \"/bin/sh -c 'ipsec stop'\""))
    gateway.write("notify", "#!/bin/sh\n# Leaves strongSwan alone.\nmove-elastic-ip\n")
    (script := gateway.directory / "notify").chmod(0o755)
    made = translated(gateway, outer(f'notify {script}; notify_backup "/bin/ipsec stop"'))
    assert [each["command"] for each in made["notify"]] == [[str(script)]]


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (outer() + "static_routes { 10.1.0.0/16 via 10.0.0.1 }", "keepalived.conf:6: static_routes: Move it"),
        (outer("virtual_routes { 10.1.0.0/16 via 10.0.0.1 mtu 1400 }"), '"mtu" is not supported'),
        (outer("invented_later"), "--ignore-keepalived invented_later"),
        (outer() + instance("in", "lan9", "10.0.0.100"), 'no interface "lan9"'),
        (outer() + SECOND + instance("in", "lan", "10.0.0.100", "priority 1"), "unclear which clients"),
        ("include keepalived.conf;" * 9 + outer(), "includes itself"),
    ],
)
def test_what_would_be_lost_is_refused_before_any_change(gateway, text, cause):
    assert cause in refusal(gateway, text)


def test_operator_can_accept_a_loss(gateway):
    assert translated(gateway, outer("no_accept"), "--ignore-keepalived no_accept")["addresses"]["group"]


def test_gateways_must_agree_on_the_group(gateway):
    translated(gateway, outer() + INSIDE)
    join = become_second_host(gateway, gateway.operator.printed)
    assert "whether 10.0.0.100 moves with 192.0.2.100" in refusal(gateway, outer(), join)
    assert translated(gateway, "", join)["addresses"]["group"] == [{"addresses": [OUTER, INNER]}]
