"""`doctor` warns of a gateway that lacks the others' notifications, metrics or charon timers."""

import os
from dataclasses import replace as changed
from ipaddress import ip_address
from pathlib import Path

import msgspec
from msgspec.structs import replace

from gossipsa.backends.strongswan.files.charon_configuration import CharonConfiguration
from gossipsa.cli.demo.mesh_files import LoopbackAddresses, write_mesh
from gossipsa.daemon.config import load_configuration
from gossipsa.daemon.doctor.charon_facts import CharonFacts
from gossipsa.daemon.doctor.comparison import compare
from gossipsa.daemon.doctor.examine import examine
from gossipsa.daemon.doctor.inherited_settings import charon_timers
from gossipsa.daemon.features.notify.settings import NotifyProgram
from gossipsa.findings import GatewayDigest
from tests.daemon.doctor.test_charon_checks import HEALTHY, SETTINGS

BARE = GatewayDigest(
    unix_s=0,
    tables={"metrics": False, "notify": False},
    charon_timers={"charon.retransmit_tries": 5, "charon.keep_alive": 20},
)
EQUIPPED = GatewayDigest(
    unix_s=0,
    tables={"metrics": True, "notify": True},
    charon_timers={"charon.retransmit_tries": 3, "charon.keep_alive": 20},
)


def warnings(**digests):
    found = list(compare({"asker": GatewayDigest(unix_s=0), **digests}, own="asker"))
    assert all(each.severity == "warning" for each in found)
    return [f"{each.gateway}: {each.cause.partition(': ')[0]}" for each in found]


def test_only_the_replaced_gateway_is_named():
    assert warnings(alpha=EQUIPPED, beta=BARE) == [
        "beta: has no [metrics], unlike alpha",
        "beta: has no [[notify]], unlike alpha",
        "beta: charon.retransmit_tries is 5 (the default), but 3 on alpha",
    ]


def test_equal_gateways_and_those_that_report_nothing_raise_no_warning():
    assert warnings(alpha=EQUIPPED, beta=EQUIPPED) == warnings(alpha=BARE, beta=BARE) == []
    assert warnings(alpha=EQUIPPED, older=msgspec.convert({"unix_s": 0}, GatewayDigest)) == []


def test_an_intended_difference_can_be_ignored():
    assert warnings(alpha=EQUIPPED, beta=replace(BARE, ignored=("metrics", "notify", "charon.*"))) == []


def test_two_tuned_values_name_both_gateways():
    other = replace(EQUIPPED, charon_timers={"charon.retransmit_tries": 7})
    assert warnings(alpha=EQUIPPED, beta=other) == [
        "alpha: charon.retransmit_tries is 3, but 7 on beta",
        "beta: charon.retransmit_tries is 7, but 3 on alpha",
    ]


def test_timers_are_compared_by_value():
    def timers(**settings):
        settings = SETTINGS | {f"charon.{name}": value for name, value in settings.items()}
        files = CharonConfiguration(file=Path("strongswan.conf"), settings=settings)
        return charon_timers(CharonFacts(**HEALTHY, configuration=files))

    assert timers(keep_alive="20s", retransmit_timeout="4.0", retransmit_tries="many") == timers()
    assert timers(keep_alive="1m")["charon.keep_alive"] == 60


def test_the_mesh_learns_nothing_of_a_notification_but_that_it_exists(tmp_path):
    (files,) = write_mesh(tmp_path, count=1, addresses=LoopbackAddresses(os.urandom), draw=os.urandom)
    plain = load_configuration(files.configuration)
    assert examine(plain, is_running=True).digest.tables == {"metrics": False}
    addresses = replace(plain.gateway.addresses, own=(ip_address("192.0.2.1"),))
    notifying = changed(
        plain,
        gateway=replace(plain.gateway, addresses=addresses),
        notify=(NotifyProgram(command=("/bin/true", "https://hooks.example/s3cret")),),
    )
    examination = examine(notifying, is_running=True)
    assert examination.digest.tables == {"metrics": False, "notify": True}
    assert b"s3cret" not in msgspec.json.encode(examination)
