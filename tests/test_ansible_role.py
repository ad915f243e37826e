"""The Ansible example passes ansible-lint and enrols hosts. `tests/system/test_fleet.py` runs it all."""

import json
import os
import shutil
import subprocess
import sys
import tomllib
from importlib.util import find_spec
from pathlib import Path

import pytest

_PROGRAMS = Path(sys.executable).parent
_NAT = {"192.0.2.101": ["192.0.2.111"]}
_WITHOUT_DAEMON = f"""#!/bin/sh
case $1 in
    init) more="--vici $HOST/none";;
    restart) exit;;
    join) more=--no-start;;
    status) echo '{{"members": []}}'; echo not ready >&2; exit 1;;
esac
exec {_PROGRAMS}/gossipsa "$@" $more --config $HOST/gossipsa.toml
"""


@pytest.mark.skipif(find_spec("ansiblelint") is None, reason="needs ansible-lint")
def test_role_passes_the_strictest_profile(tmp_path):
    project = shutil.copytree(Path(__file__).parents[1] / "examples/ansible", tmp_path / "ansible")
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    done = subprocess.run(
        [sys.executable, "-m", "ansiblelint", "--offline", "--strict", "--profile", "production"],
        cwd=project,
        env={**os.environ, "PATH": path, "HOME": str(tmp_path), "LC_ALL": "C.UTF-8"},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr


def _play(top, *, host, authority, tasks_from="main", **overrides):
    """Run the role on this machine, with a directory below `top` for each gateway's files."""
    (top / "gossipsa").write_text(_WITHOUT_DAEMON)
    (top / "gossipsa").chmod(0o755)
    variables = {
        "ansible_connection": "local",
        "ansible_python_interpreter": sys.executable,
        "gossipsa_controller_program": str(_PROGRAMS / "gossipsa"),
        "gossipsa_authority_directory": str(top / authority),
        "gossipsa_authority_passphrase": "only for this test",
        "gossipsa_identity_file": f"{top}/{{{{ item | default(inventory_hostname) }}}}/identity",
        "gossipsa_health_retries": 1,
        "gossipsa_service_addresses": list(_NAT),
        "gossipsa_address_method": "route",
        "gossipsa_settings": {"addresses.nat": _NAT},
        **overrides,
    }
    hosts = {"north": {"gossipsa_listen": "127.0.9.1"}, "south": {"gossipsa_listen": "127.0.9.2"}}
    on_host = {"PATH": f"{top}:/usr/bin:/bin", "HOST": str(top / host), "STRONGSWAN_CONF": str(top / "none")}
    role = {"import_role": {"name": "gossipsa", "tasks_from": tasks_from}}
    play = {"hosts": host, "gather_facts": False, "environment": on_host, "tasks": [role]}
    (top / "inventory.yml").write_text(json.dumps({"gateways": {"hosts": hosts}}))
    (top / "site.yml").write_text(json.dumps([play]))
    settings = {
        "ANSIBLE_ROLES_PATH": str(Path(__file__).parents[1] / "examples/ansible/roles"),
        "ANSIBLE_HOME": str(top),
        "ANSIBLE_REMOTE_TEMP": str(top / "remote"),
        "ANSIBLE_PIPELINING": "1",
        "LC_ALL": "C.UTF-8",
    }
    return subprocess.run(
        [
            sys.executable,
            "-m",
            "ansible",
            "playbook",
            "-i",
            "inventory.yml",
            "-e",
            json.dumps(variables),
            "site.yml",
        ],
        cwd=top,
        env=os.environ | settings,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )


@pytest.mark.skipif(find_spec("ansible") is None, reason="needs ansible-core")
def test_role_creates_one_authority_and_passes_tables(tmp_path):
    first = _play(tmp_path, host="north", authority="first")
    assert first.returncode == 0, first.stdout + first.stderr
    settings = tomllib.loads((tmp_path / "north/gossipsa.toml").read_text())
    assert settings["addresses"]["nat"] == _NAT
    assert settings["ike"]["reserve_leases"]

    assert "A mesh exists on north" in _play(tmp_path, host="south", authority="second").stdout
    assert not (tmp_path / "second").exists()
    assert not (tmp_path / "south/identity").exists()

    alone = _play(tmp_path, host="south", authority="first")
    assert (tmp_path / "south/identity").exists()
    assert '"msg": "not ready"' in alone.stdout, "only the first gateway may be alone"


@pytest.mark.skipif(find_spec("ansible") is None, reason="needs ansible-core")
def test_a_rerun_keeps_ha_pools_even_if_the_inventory_no_longer_names_them(tmp_path):
    first = _play(tmp_path, host="north", authority="first", gossipsa_pools={"staff": "10.99.1.0/24"})
    assert first.returncode == 0, first.stdout + first.stderr
    file = tmp_path / "north/gossipsa.toml"
    written = file.read_text()
    assert tomllib.loads(written)["ike"]["address_pools"] == ["10.99.1.0/24"]
    assert "reserve_leases" not in tomllib.loads(written)["ike"]

    again = _play(tmp_path, host="north", authority="first", tasks_from="configure")
    assert again.returncode == 0, again.stdout + again.stderr
    assert file.read_text() == written


@pytest.mark.skipif(find_spec("ansible") is None, reason="needs Ansible")
def test_a_failed_check_of_the_mesh_is_the_only_error(tmp_path):
    done = _play(tmp_path, host="gateways", authority="authority", tasks_from="verify")
    assert done.returncode
    assert "fatal: [north]" in done.stdout
    assert "fatal: [south]" not in done.stdout
