"""What `gossipsa setup --undo` does to files. `tests/system/test_migration.py` has services and clients."""

import shutil

import pytest

from gossipsa.cli.commands import EXIT_CONFIGURATION
from gossipsa.daemon.features.sessions.database import Database
from tests.cli.setup.test_gateway import FILE, FIRST, SWANCTL, _host, files, pytestmark, run

__all__ = ["_host", "pytestmark"]

WITH_POOL = f"{FIRST} --pool staff=10.99.0.0/24"
UNDO = "--undo --yes"


def forget_results(gateway):
    """Version 0.4.0 kept only the copies."""
    for each in gateway.config.parent.rglob("*.after-setup"):
        each.unlink()


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
def test_files_are_as_before_and_setup_can_start_again(gateway, newline):
    gateway.write(FILE, SWANCTL.replace("\n", newline))
    before = files(gateway)
    run(gateway, WITH_POOL)
    run(gateway, "--yes --linked-address 192.0.2.100=192.0.2.101")
    set_up = files(gateway)
    run(gateway, "--undo --dry-run", status=0)
    assert files(gateway) == set_up
    assert "Now restart charon" in run(gateway, UNDO)
    assert {file: data for file, data in files(gateway).items() if "backup" not in file.parts} == before
    assert not any(b"gossipsa-authority-key" in data for data in files(gateway).values())
    assert "Nothing to undo" in run(gateway, UNDO, status=0)
    assert "Create a new mesh" in run(gateway, FIRST)


@pytest.mark.parametrize("is_recorded", [True, False])
def test_later_edits_stay_and_are_shown_without_secrets(gateway, is_recorded):
    def edited(text):
        return text.replace("ike { secret", "eap { secret").replace("outside\n", "outside\n mobike = no\n")

    run(gateway, WITH_POOL)
    if not is_recorded:
        forget_results(gateway)
    gateway.write(FILE, edited((gateway.directory / FILE).read_text()))
    printed = run(gateway, UNDO)
    assert (gateway.directory / FILE).read_text() == edited(SWANCTL)
    assert "+ mobike = no" in printed
    assert "password" not in printed


def test_ipsec_conf_is_restored_after_the_package_was_removed(gateway):
    text = "conn a\n left=192.0.2.10\n rightsourceip=10.99.0.0/24\n auto=add\n"
    gateway.write(FILE, "")
    gateway.write("ipsec.conf", text)
    run(gateway, WITH_POOL)
    assert "%staff" in (gateway.directory / "ipsec.conf").read_text()
    forget_results(gateway)
    gateway.charon_file.rename(f"{gateway.charon_file}.disabled")
    run(gateway, UNDO)
    assert (gateway.directory / "ipsec.conf").read_text() == text


def test_pool_without_a_backup_is_not_lost(gateway):
    run(gateway, WITH_POOL)
    shutil.rmtree(gateway.config.with_name("backup"))
    before = files(gateway)
    printed = run(gateway, UNDO, status=EXIT_CONFIGURATION)
    assert files(gateway) == before
    assert "dns = 10.0.0.53" in printed
    gateway.write(FILE, (gateway.directory / FILE).read_text() + printed.partition("add:")[2])
    assert "Now restart charon" in run(gateway, UNDO)


def test_a_later_setup_names_the_notify_programs_that_the_undo_removed(gateway):
    run(gateway, FIRST)
    gateway.config.write_text(f'{gateway.config.read_text()}\n[[notify]]\ncommand = ["/bin/true"]\n')
    run(gateway, UNDO)
    assert "copy [[notify]] from" in run(gateway, FIRST)


def test_session_log_is_deleted_after_a_notice(gateway):
    gateway.write(FILE, SWANCTL)
    run(gateway, WITH_POOL)
    state = gateway.configuration.state_directory
    Database(state).begin(now_ms=0)
    (state / "sessions.db.damaged").touch()
    assert "Delete this gateway's session log" in run(gateway, UNDO)
    assert not list(state.glob("sessions*"))
