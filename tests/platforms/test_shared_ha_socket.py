"""`gossipsa ha-guard keep` and the daemon's side of the shared HA socket, on ports of their own."""

import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from ipaddress import ip_address
from pathlib import Path

import pytest

from gossipsa.daemon.process.shared_ha_socket import DAEMON, KEEPER, share_ha_socket
from gossipsa.errors import ConfigurationError, GossipsaError
from gossipsa.identifiers import Endpoint

LOOPBACK = ip_address("127.0.0.1")


def bound() -> socket.socket:
    udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    udp.bind((str(LOOPBACK), 0))
    return udp


def endpoint(udp: socket.socket) -> Endpoint:
    return Endpoint(LOOPBACK, udp.getsockname()[1])


def free_endpoint() -> Endpoint:
    with bound() as udp:
        return endpoint(udp)


@pytest.fixture
def charon() -> Iterator[socket.socket]:
    with bound() as udp:
        yield udp


@pytest.fixture
def directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A path that is short enough for a Unix socket."""
    return tmp_path_factory.mktemp("ha") / "shared"


def test_socket_and_its_queue_outlive_either_process(directory: Path, charon: socket.socket) -> None:
    local, config = free_endpoint(), directory.with_name("gossipsa.toml")
    ends = f'ha_local = "{local}"\nha_remote = "{endpoint(charon)}"'
    config.write_text(f'[gateway]\nlisten = "127.0.0.1:7946"\n[ike]\n{ends}\n')
    keep = [sys.executable, "-m", "gossipsa", "ha-guard", "keep", "--config", config, directory]
    for first_start in (True, False):
        with subprocess.Popen(keep, stdout=subprocess.PIPE, text=True) as keeper:
            try:
                assert keeper.stdout.readline().startswith(f"keeping the HA socket {local} open")
                if first_start:
                    charon.sendto(b"queued", (str(LOOPBACK), local.port))
                    taken = share_ha_socket(directory, DAEMON, local=local, remote=endpoint(charon))
            finally:
                keeper.terminate()
        assert keeper.returncode == 0
    with taken:
        assert taken.recv(100, socket.MSG_DONTWAIT) == b"queued"
        assert not os.get_inheritable(taken.fileno())


def test_socket_of_another_address_is_not_taken(directory: Path, charon: socket.socket) -> None:
    with share_ha_socket(directory, KEEPER, local=free_endpoint(), remote=endpoint(charon)):
        wanted = free_endpoint()
        with share_ha_socket(directory, DAEMON, local=wanted, remote=endpoint(charon)) as taken:
            assert endpoint(taken) == wanted


def test_port_that_no_process_offers_is_reported(directory: Path, charon: socket.socket) -> None:
    with bound() as other, pytest.raises(GossipsaError, match="already in use, and no process offers it"):
        share_ha_socket(directory, DAEMON, local=endpoint(other), remote=endpoint(charon))


def test_directory_that_others_can_write_is_refused(directory: Path, charon: socket.socket) -> None:
    directory.mkdir()
    directory.chmod(0o777)
    with pytest.raises(ConfigurationError, match="other users can write"):
        share_ha_socket(directory, DAEMON, local=free_endpoint(), remote=endpoint(charon))
