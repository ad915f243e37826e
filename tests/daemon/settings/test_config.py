import dataclasses
import json
import random
import re
import time
import tomllib
from ipaddress import IPv4Address, IPv6Address
from pathlib import Path

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from gossipsa.backends.kernel.xfrm.kernel import XfrmSettings
from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.cli.demo.mesh_authority import MeshAuthority
from gossipsa.config_files.config_table import parse_endpoint, settings_fields
from gossipsa.config_files.setting_checks import key_of_field
from gossipsa.core.model.settings import ReplicationSettings, TakeoverSettings
from gossipsa.core.swim.settings import LAN, WAN
from gossipsa.daemon.config import load_configuration
from gossipsa.errors import ConfigurationError
from gossipsa.identifiers import Endpoint

EXAMPLE = Path(__file__).parents[3] / "examples" / "gossipsa.toml"
SMALLEST = """
[gateway]
listen = "10.0.2.2:7946"
"""

FILES = """
private_key_file = "key"
identity_file = "identity"
state_directory = "state"
[mesh]
trust_file = "trust"
"""


def _write(tmp_path: Path, text: str) -> Path:
    file = tmp_path / "gossipsa.toml"
    file.write_text(text)
    return file


def test_smallest_configuration_has_defaults_for_the_rest(tmp_path: Path) -> None:
    configuration = load_configuration(_write(tmp_path, SMALLEST))

    assert configuration.listen == Endpoint(IPv4Address("10.0.2.2"), 7946)
    assert configuration.gateway.mesh_endpoint == configuration.listen
    assert configuration.gateway.ike_addresses == (IPv4Address("10.0.2.2"),)
    assert configuration.gateway.ike_port == 4500
    assert configuration.ike_probe_port == 500
    assert configuration.gateway.swim == LAN
    assert configuration.xfrm == XfrmSettings()
    assert configuration.charon == CharonSettings()
    assert configuration.gateway.seeds == ()


def test_example_describes_every_setting(tmp_path: Path) -> None:
    text = EXAMPLE.read_text()
    # Every key that is commented out, switched on.
    complete = re.sub(r"(?m)^#(?=[a-z_]+ = )", "", text)
    configuration = load_configuration(_write(tmp_path, complete))
    tables = tomllib.loads(complete)

    def keys(of: object, *, without: tuple[str, ...] = ()) -> set[str]:
        return {key_of_field(name) for name in settings_fields(of) if name not in without}

    # A profile has too many parts, all of them for the rare case, to show each with its value.
    assert {key for key in keys(LAN) if not re.search(rf"\b{key}\b", text)} == set()
    assert set(tables["replication"]) == keys(ReplicationSettings())
    assert set(tables["takeover"]) == keys(
        TakeoverSettings(), without=("rekey_after_planned_move", "has_rekey_interval")
    )
    own = {"daemon", "addresses", "public_addresses", "port", "probe_port"}
    assert set(tables["ike"]) == keys(CharonSettings()) | own
    own = {"backend", "counters_interval_ms"}
    assert set(tables["kernel"]) == keys(XfrmSettings(), without=("ike_port", "ike_nat_port")) | own
    assert configuration.gateway.swim == LAN
    assert configuration.gateway.replication == ReplicationSettings()
    assert configuration.gateway.takeover == TakeoverSettings(
        rekey_after_planned_move=True, has_rekey_interval=True
    )
    assert configuration.xfrm == XfrmSettings()
    assert configuration.charon == dataclasses.replace(CharonSettings(), segment_count=16)


def test_example_shows_the_defaults(tmp_path: Path) -> None:
    as_shipped = load_configuration(EXAMPLE)
    text = re.sub(
        r"(?m)^#(?=[a-z_]+ = )(?!advertise|events_file|listen|rekey_after_takeover|rekey_interval)",
        "",
        EXAMPLE.read_text(),
    )
    written_out = load_configuration(_write(tmp_path, text))

    assert dataclasses.replace(written_out, file=as_shipped.file) == as_shipped


def test_short_forms_stand_for_tables(tmp_path: Path) -> None:
    configuration = load_configuration(_write(tmp_path, 'kernel = "memory"\nike = "none"\n' + SMALLEST))

    assert configuration.xfrm is None
    assert configuration.charon is None
    # The in-memory kernel's clients, and probes, meet at one port.
    assert configuration.ike_probe_port == configuration.gateway.ike_port


def test_settings_of_a_profile_can_be_overridden(tmp_path: Path) -> None:
    text = SMALLEST + '[swim]\nprofile = "wan"\nprobe_interval_ms = 1500.5\nrelays = 4\n'
    configuration = load_configuration(_write(tmp_path, text))

    expected = dataclasses.replace(WAN, probe_interval_ns=1_500_500_000, relays=4)
    assert configuration.gateway.swim == expected


def test_relative_paths_start_at_the_file(tmp_path: Path) -> None:
    text = SMALLEST + 'private_key_file = "a.key"\n[admin]\nsocket = "a.sock"\n[log]\nevents_file = "/x/e"\n'
    configuration = load_configuration(_write(tmp_path, text))

    assert configuration.private_key_file == tmp_path / "a.key"
    assert configuration.admin_socket == tmp_path / "a.sock"
    assert configuration.log.events_file == Path("/x/e")


def test_gateway_behind_a_wildcard_says_where_it_is_reached(tmp_path: Path) -> None:
    text = SMALLEST.replace("10.0.2.2", "0.0.0.0") + 'advertise = "198.51.100.10:7946"\n'
    configuration = load_configuration(_write(tmp_path, text))

    assert configuration.gateway.mesh_endpoint == Endpoint(IPv4Address("198.51.100.10"), 7946)
    assert configuration.gateway.ike_addresses == (IPv4Address("198.51.100.10"),)


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("", "gateway.listen: is missing"),
        ("[gateway]\n", "gateway.listen: is missing"),
        (SMALLEST + "colour = 1", "gateway.colour: is not a known setting; remove it"),
        (SMALLEST + "[colour]", "colour: is not a known table"),
        (SMALLEST + "capacty = 1", "gateway.capacty: is not a known setting (did you mean `capacity`?"),
        (
            SMALLEST.replace("listen", "lisen"),
            "gateway.lisen: is not a known setting (did you mean `listen`?",
        ),
        (SMALLEST.replace("gateway", "gatway"), "gatway: is not a known table (did you mean `gateway`?"),
        (SMALLEST + "seeds = []", "gateway.seeds: is in the wrong place; move it into [mesh]"),
        ("replicas = 1\n" + SMALLEST, "replicas: is in the wrong place; move it into [replication]"),
        (SMALLEST + "[swim]\nprobe_interval_ns = 5", "`probe_interval_ms`, in milliseconds?"),
        (SMALLEST + "[swim]\nprofle = 'wan'", "did you mean `profile`?"),
        (SMALLEST + "[swim]\nrelays = 1.5", "swim.relays: is 1.5, but must be an integer"),
        (SMALLEST + "[swim]\nrelays = true", "swim.relays: is true, but must be an integer"),
        (SMALLEST + '[swim]\nprobe_interval_ms = "1 s"', 'probe_interval_ms: is "1 s", but must be a number'),
        (
            SMALLEST + '[swim]\nprofile = "lunar"',
            'swim.profile: is "lunar", but must be one of lan, wan, local',
        ),
        (
            SMALLEST + "[swim]\nsuspicion_min_ms = 3000",
            ".toml: swim.suspicion_min_ms: is 3000, but must not exceed suspicion_max_ms (1000); change one",
        ),
        (SMALLEST + "[swim]\nrelay_attempts = 3", "swim.relay_attempts: is 3, but must be a list"),
        (
            SMALLEST + '[swim]\nrelay_attempts = ["3"]',
            'swim.relay_attempts[0]: is "3", but must be an integer',
        ),
        (
            SMALLEST + "[takeover]\nike_veto_ms = 110",
            "takeover.ike_veto_ms: is 110, but must be more than twice ike_probe_interval_ms (60)",
        ),
        (SMALLEST + "[takeover]\nhold_ms = 2.5", "takeover.hold_ms: is 2.5, but must be 1000 to 86400000"),
        (SMALLEST + "[takeover]\nreturn_after_ms = 5", "return_after_ms: is 5, but must be 0, or 1000 to"),
        (SMALLEST + "[takeover]\nredirect_retransmit_ms = [50]", "has 1 entry, but must have 2 to 32"),
        (SMALLEST + "[takeover]\nrekey_after_takeover = 1", "takeover: is 1, but must be true or false"),
        (SMALLEST + "[replication]\nreplicas = 5", "replication.replicas: is 5, but must be 0 to 4"),
        (SMALLEST + "capacity = -1", "gateway.capacity: is -1, but must be 0 to 1000000"),
        (SMALLEST.replace("10.0.2.2:7946", "10.0.2.2:"), 'gateway.listen: "10.0.2.2:" is not address:port'),
        (SMALLEST.replace("10.0.2.2", "example.org"), "does not begin with an IP address"),
        (SMALLEST.replace("10.0.2.2", "fd00::1"), 'must be written as "[fd00::1]:7946"'),
        (SMALLEST.replace("10.0.2.2", "0.0.0.0"), "advertise: other gateways cannot connect to 0.0.0.0:7946"),
        (
            SMALLEST + "[kernel]\nrouting_protocol = 300",
            "kernel.routing_protocol: is 300, but must be 1 to 255",
        ),
        (
            SMALLEST + "[kernel]\nanswer_timeout_ms = 0",
            "kernel.answer_timeout_ms: is 0, but must be positive",
        ),
        (SMALLEST + "[kernel]\ncounters_interval_ms = 1", "kernel.counters_interval_ms: is 1, but must be"),
        ('kernel = "memory"\n' + SMALLEST, 'kernel.backend: is "memory", which cannot serve strongSwan'),
        ('kernel = "windows"\n' + SMALLEST, 'kernel: is "windows", but must be one of xfrm, memory'),
        ('ike = "libreswan"\n' + SMALLEST, 'ike: is "libreswan", but must be one of strongswan, none'),
        ("ike = 5\n" + SMALLEST, "ike: is 5, but must be a table"),
        (SMALLEST + 'name = "a"', "gateway.name: is not a known setting"),
        (SMALLEST + 'ike = "none"', "gateway.ike: is not a setting of [gateway]; move `ike = ...` above"),
        (SMALLEST + "[[peers]]", "peers: is not a known setting"),
        (SMALLEST + "[mesh]\nseeds = 5", "mesh.seeds: is 5, but must be a list"),
        (SMALLEST + "[mesh]\nseeds = [5]", "mesh.seeds[0]: must be a string"),
        (SMALLEST + '[mesh]\nseeds = ["b c"]', 'mesh.seeds[0]: "b c" is neither an IP address nor'),
        (SMALLEST + '[mesh]\nseeds = ["0.0.0.0:1"]', 'mesh.seeds[0]: "0.0.0.0:1" is a wildcard address'),
        (
            SMALLEST + f"[mesh]\nseeds = {1_025 * ['10.0.3.2:1']}",
            "has 1025 entries, but at most 1024",
        ),
        (SMALLEST + "[mesh]\nlabel = 5", "mesh.label: is not a known setting"),
        (SMALLEST + '[ike]\ndaemon = "none"\nvici_path = "/x"', "ike.vici_path: applies only with daemon ="),
        (SMALLEST + '[ike]\naddresses = ["::"]', "ike.addresses: clients cannot connect to ::"),
        (
            SMALLEST + '[ike]\naddresses = ["10.0.0.1", "10.0.0.2"]',
            "ike.addresses: has 10.0.0.1, 10.0.0.2, but",
        ),
        (SMALLEST + '[ike]\naddresses = ["ten"]', 'ike.addresses: "ten" is not an IP address'),
        (SMALLEST + "[ike]\naddresses = [5.5]", "ike.addresses: 5.5 is not an IP address"),
        (SMALLEST + "[ike]\naddresses = [5]", "ike.addresses: 5 is not an IP address"),
        (SMALLEST + "[ike]\nsegment_count = 17", "ike.segment_count: is 17, but must be 1 to 16"),
        (
            SMALLEST + "[ike]\ncommand_timeout_ms = 1",
            "ike.command_timeout_ms: is 1, but must be 100 to 600000",
        ),
        (SMALLEST + '[log]\nlevel = "loud"', 'log.level: is "loud"'),
        (
            SMALLEST + "[swim]\nprobe_interval_ms = inf",
            "swim.probe_interval_ms: is inf, but must be a number",
        ),
        (
            SMALLEST + "[swim]\nprobe_interval_ms = nan",
            "swim.probe_interval_ms: is nan, but must be a number",
        ),
        (SMALLEST + '[log]\nevents_file = "\\u0000"', "log.events_file: contains a NUL character"),
        ("name = ", "Invalid value"),
        ("name = " + "[" * 5_000, "are nested too deeply"),
        ("name = " + "9" * 5_000, "Exceeds the limit"),
    ],
)
def test_every_complaint_names_file_and_key(tmp_path: Path, text: str, complaint: str) -> None:
    file = _write(tmp_path, text)
    with pytest.raises(ConfigurationError) as raised:
        load_configuration(file)
    assert str(raised.value).startswith(f"{file}: ")
    assert complaint in str(raised.value)


def test_byte_order_mark_is_no_part_of_the_text(tmp_path: Path) -> None:
    assert load_configuration(_write(tmp_path, "\ufeff" + SMALLEST)).listen.port == 7946


def test_missing_file_is_said_so(tmp_path: Path) -> None:
    with pytest.raises(ConfigurationError, match="cannot be read: No such file"):
        load_configuration(tmp_path / "nowhere.toml")


_VALUES = st.recursive(
    st.one_of(st.booleans(), st.integers(-5, 70_000), st.floats(-1e6, 1e6), st.sampled_from(["", "a"])),
    lambda inner: st.lists(inner, max_size=2),
    max_leaves=3,
)


@settings(suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(
    st.sampled_from(["gateway", "ike", "kernel", "swim", "replication", "takeover", "admin", "log"]),
    st.sampled_from(
        ["name", "listen", "addresses", "daemon", "backend", "profile", "relay_attempts", "level"]
    ),
    _VALUES,
)
def test_wrong_values_raise_nothing_but_configuration_errors(
    tmp_path: Path, table: str, key: str, value: object
) -> None:
    # Of these types, JSON's way of writing is TOML's.
    file = _write(tmp_path, f"[{table}]\n{key} = {json.dumps(value)}\n")
    with pytest.raises(ConfigurationError, match=re.escape(str(file))):
        load_configuration(file)


@pytest.mark.parametrize(
    ("text", "endpoint"),
    [
        ("192.0.2.1:1", Endpoint(IPv4Address("192.0.2.1"), 1)),
        ("[2001:db8::1]:65535", Endpoint(IPv6Address("2001:db8::1"), 65535)),
    ],
)
def test_endpoint_is_read_as_it_is_printed(text: str, endpoint: Endpoint) -> None:
    assert parse_endpoint(text) == endpoint
    assert str(endpoint) == text


@pytest.mark.parametrize(
    "text", ["", ":", "1", "2001:db8::1:7946", "[192.0.2.1]:5", "192.0.2.1:65536", "a:²"]
)
def test_what_is_no_endpoint_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match='"' + re.escape(text) + '"'):
        parse_endpoint(text)


def test_keyring_is_made_of_the_files_that_the_configuration_names(tmp_path: Path) -> None:
    authority = MeshAuthority("m", random.Random(1).randbytes)
    authority.write_trust(tmp_path / "trust")
    authority.enrol("a", site="s", zone="z", key_file=tmp_path / "key", identity_file=tmp_path / "identity")
    text = SMALLEST + FILES
    keyring = load_configuration(_write(tmp_path, text)).keyring(unix_s=int(time.time()))

    assert (keyring.name, keyring.mesh, keyring.own.site, keyring.own.zone) == ("a", "m", "s", "z")


def test_identity_for_another_key_is_refused(tmp_path: Path) -> None:
    authority = MeshAuthority("m", random.Random(1).randbytes)
    authority.write_trust(tmp_path / "trust")
    authority.enrol("a", site="", zone="", key_file=tmp_path / "key", identity_file=tmp_path / "other")
    authority.enrol("b", site="", zone="", key_file=tmp_path / "b", identity_file=tmp_path / "identity")
    with pytest.raises(ConfigurationError, match="the mesh identity of b was issued for another"):
        load_configuration(_write(tmp_path, SMALLEST + FILES)).keyring(unix_s=int(time.time()))
