"""The adapter uses the HA link only when the socket at its other end is charon's."""

import os
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from gossipsa.backends.ha_guard.protection import inspect_protection
from gossipsa.backends.ha_guard.removal import require_running_charon_guarded
from gossipsa.backends.strongswan.adapter import Charon
from gossipsa.backends.strongswan.errors import CharonUnavailableError
from gossipsa.backends.strongswan.ha.ha_peer import HaPeer
from gossipsa.backends.strongswan.ha.ha_sender import HaSender
from gossipsa.backends.strongswan.ha.ha_socket import HaSocket
from gossipsa.backends.strongswan.ha.receive_queue import ReceiveQueue
from gossipsa.backends.strongswan.settings import HA_LOCAL, HA_PORT, HA_REMOTE, CharonSettings
from gossipsa.errors import GossipsaError
from tests.backends.strongswan import real_charon
from tests.backends.strongswan.test_real_charon import following

pytestmark = real_charon.needs_charon
OURS, CHARONS = ((str(end.address), end.port) for end in (HA_LOCAL, HA_REMOTE))
NOBODY = 65534
BUFFER_BYTES = 1 << 16


@pytest.fixture(autouse=True)
def namespace() -> Iterator[None]:
    with real_charon.network_namespace():
        yield


@contextmanager
def bound(address: tuple[str, int], *, uid: int = 0) -> Iterator[socket.socket]:
    """A socket of a user that allows others to share its address, as systemd's do."""
    with socket.socket(socket.AF_INET6 if ":" in address[0] else socket.AF_INET, socket.SOCK_DGRAM) as opened:
        os.fchown(opened.fileno(), uid, uid)
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        opened.bind(address)
        opened.setblocking(False)
        yield opened


def test_inherited_socket_is_no_longer_shared_and_drops_what_others_queued() -> None:
    with bound(OURS) as inherited, bound(CHARONS) as charon, bound(("127.0.0.2", 0), uid=NOBODY) as other:
        other.sendto(b"forged", OURS)
        charon.sendto(b"genuine", OURS)
        inherited.connect(CHARONS)
        ours = HaSocket(inherited, receive_buffer_bytes=BUFFER_BYTES)
        assert (ours.receive_batch(), ours.foreign_count) == ([b"genuine"], 1)
        with pytest.raises(OSError, match="in use"), bound(OURS, uid=NOBODY):
            pass


@pytest.mark.parametrize("address", ["127.0.0.2", "::ffff:127.0.0.2"])
def test_nothing_is_sent_to_the_successor_of_a_charon_whose_exit_is_not_yet_noticed(address: str) -> None:
    peer = HaPeer(ha_local=HA_LOCAL, ha_remote=HA_REMOTE)
    peer.expect(uid=0, plugins=["ha"])
    with bound(OURS) as inherited:
        inherited.connect(CHARONS)
        ours = HaSocket(inherited, receive_buffer_bytes=BUFFER_BYTES)
        sender = HaSender(ours, ReceiveQueue(local=HA_REMOTE, remote=HA_LOCAL), timeout_ns=10**9, peer=peer)
        with bound(CHARONS) as charon:
            charon.connect(OURS)
            sender.send_now([b"key"])
            assert charon.recv(3) == b"key"
        with bound((address, HA_PORT), uid=NOBODY) as other:
            other.connect((address.replace(".2", ".1"), HA_PORT))
            with pytest.raises(CharonUnavailableError, match="does not listen"):
                sender.send_now([b"key"])
            with pytest.raises(BlockingIOError):
                other.recv(3)


@pytest.mark.parametrize("address", ["127.0.0.1", "127.0.0.2", "0.0.0.0", "::", "::ffff:127.0.0.1"])
def test_socket_of_another_user_on_either_end_is_reported(address: str) -> None:
    peer = HaPeer(ha_local=HA_LOCAL, ha_remote=HA_REMOTE)
    peer.expect(uid=0, plugins=["ha"])
    with bound((address, HA_PORT), uid=NOBODY), bound(("127.0.0.3", HA_PORT), uid=NOBODY):
        (foreign,) = inspect_protection().foreign
        assert (str(foreign.local.address), foreign.uid) == (address.removeprefix("::ffff:"), NOBODY)
        assert "another user's socket" in (peer.refusal() or "")


def test_removal_waits_for_a_running_charon_if_there_is_no_guard() -> None:
    with bound(CHARONS) as charon:
        charon.connect(OURS)
        with pytest.raises(GossipsaError, match="restart charon"):
            require_running_charon_guarded()
    require_running_charon_guarded()


async def test_esp_in_user_space_is_an_obstacle_where_the_kernel_is_managed(tmp_path: Path) -> None:
    gateway = real_charon.gateway(tmp_path)
    try:
        await gateway.start()
        charon = Charon.open(CharonSettings(vici_path=gateway.vici_path), needs_kernel_sas=True)
        async with following(charon) as follower:
            await follower.until(lambda: follower.daemon_events != [])
            assert "kernel-libipsec" in follower.daemon_events[0].obstacle
    finally:
        await gateway.kill()
