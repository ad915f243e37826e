"""Marks and interface IDs in charon's files, and the import of a client whose connection has the if_id."""

from pathlib import Path

import pytest
from msgspec.structs import replace

from gossipsa.backends.child_policies import ChildPolicy
from gossipsa.backends.kernel.buffers import ChildSettings
from gossipsa.backends.kernel.scope import UNIQUE, Scope
from gossipsa.backends.strongswan.files.configured_children import ConfiguredChildren
from gossipsa.backends.strongswan.importing.stand_ins import CONNECTION_IF_ID, as_importable
from tests.daemon.recorders import make_client

_, STATE = make_client(1)
NAMES = (STATE.ike_sa.connection, STATE.children[0].name)


@pytest.fixture
def configure(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setenv("SWANCTL_DIR", str(tmp_path))
    monkeypatch.setenv("STRONGSWAN_CONF", str(tmp_path / "strongswan.conf"))

    def configure(of_connection: str, of_child: str) -> None:
        child = f"{NAMES[1]} {{ local_ts = ::/0\n{of_child} }}"
        text = f"connections {{ {NAMES[0]} {{ {of_connection}\nchildren {{ {child} }} }} }}"
        (tmp_path / "swanctl.conf").write_text(text)

    return configure


@pytest.mark.parametrize(
    ("of_connection", "of_child", "policy"),
    [
        ("", "mark_in = 5\nmark_out = 0", ChildPolicy()),
        ("", "mark_out = 0x1ff/0xf0", ChildPolicy(Scope(0xF0, 0xF0))),
        ("", "mark_out = %unique-dir/0xff\nupdown = up", ChildPolicy(Scope(UNIQUE, 0xFF), has_script=True)),
        ("if_id_out = 010", "if_id_out = 0", ChildPolicy(Scope(interface_id=8))),
        ("if_id_out = 7", "if_id_out = 9\npriority = 50", ChildPolicy(Scope(interface_id=9), 50)),
        ("", "mark_out = red", None),
        ("encap = yes", "", ChildPolicy(forces_encapsulation=True)),
    ],
)
async def test_child_is_read_as_charon_reads_it(configure, of_connection, of_child, policy) -> None:
    configure(of_connection, of_child)
    read = (await ConfiguredChildren().read()).get(NAMES)
    assert (read and read._replace(settings=None)) == policy


@pytest.mark.parametrize(
    "setting",
    [
        *("mark_in = 5", "if_id_in = %unique", "hw_offload = auto", "reqid = 7", "policies = no"),
        *("set_mark_in = %same", "replay_window = 0", "sha256_96 = yes", "of_a_later_release = no"),
    ],
)
async def test_child_with_an_underivable_setting_is_left_to_charon(configure, setting) -> None:
    configure("", setting)
    assert (await ConfiguredChildren().read())[NAMES].settings is None


async def test_settings_include_those_of_the_daemon(configure, tmp_path: Path) -> None:
    (tmp_path / "strongswan.conf").write_text("charon { replay_window = 128 }")
    configure("", "hw_offload = no\nstart_action = trap|start")
    expected = ChildPolicy(has_trap=True, settings=ChildSettings(window_packets=128))
    assert (await ConfiguredChildren().read())[NAMES] == expected


async def test_forced_encapsulation_is_found_in_both_kinds_of_files(configure, tmp_path: Path) -> None:
    configure("encap = yes", "")
    (tmp_path / "ipsec.conf").write_text("conn on\n  forceencaps=yes\n  auto=add\nconn off\n  auto=add\n")
    children = ConfiguredChildren()
    policies = await children.read()
    assert children.encapsulating == {NAMES[0], "on"}
    assert {names for names, each in policies.items() if each.forces_encapsulation} == {NAMES, ("", "on")}


async def test_files_are_read_again_only_after_a_change(configure, tmp_path: Path) -> None:
    children = ConfiguredChildren()
    assert await children.read() == {}
    assert await children.read() is await children.read()
    (tmp_path / "ipsec.conf").write_text("conn aws\n  mark=100\n  auto=add\n")
    assert await children.read() == {("", "aws"): ChildPolicy(Scope(100, 0xFFFF_FFFF))}


@pytest.mark.parametrize(
    ("of_connection", "of_child", "is_importable"),
    [
        ("if_id_out = 7", "", True),
        ("", "if_id_out = 7", True),
        ("if_id_out = %unique", "", False),
        ("", "", False),
    ],
)
async def test_if_id_of_the_connection_must_be_in_the_file(
    configure, of_connection, of_child, is_importable
) -> None:
    configure(of_connection, of_child)
    children, state = ConfiguredChildren(), replace(STATE, uncarried=(CONNECTION_IF_ID,))
    await children.read()
    assert as_importable(state, children) == (STATE if is_importable else state)
