"""Keeps pings and downloads running, and records what a fault does to them."""

import os
import threading
import time

from tests.lab.acceptance.chaos.downloads import Download
from tests.lab.acceptance.clients import Client
from tests.lab.acceptance.matrix.mesh import Mesh, comes_true, wait_for_replies
from tests.lab.acceptance.traffic import ANY_SOURCE, Flow, Traffic
from tests.showcase.findings import PING_INTERVAL_S, Outcome

_PATIENCE_S, _BEFORE_FAULT_S, _CHUNK_INTERVAL_S = 45.0, 2.0, 0.1
_OBSERVED_MIN_S = 13.0


class _RunningDownload(Download):
    """One TCP connection, with a thread that advances it until it breaks."""

    def __init__(self, client: Client, server: str) -> None:
        super().__init__(client, server)
        self._client, self._address = client, client.address
        self.longest_pause_s = 0.0
        threading.Thread(target=self._run, daemon=True).start()

    def continues(self) -> bool:
        """Wait for more data. A client that has reconnected gets it too, if its virtual IP is the same."""
        since_s = time.monotonic()
        if self._client.is_connected() and self._client.address == self._address:
            comes_true(lambda: self.is_broken or self.received_s > since_s, _PATIENCE_S)
        self.is_broken |= self.received_s <= since_s
        return not self.is_broken

    def _run(self) -> None:
        # On Linux this applies to one thread, which must not wait for a gateway that boots.
        os.nice(-15)
        while not self.is_broken:
            before_s = self.received_s
            self.advance()
            self.longest_pause_s = max(self.longest_pause_s, self.received_s - before_s)
            time.sleep(_CHUNK_INTERVAL_S)
        self.close()


class Measurement:
    """Call `begin` and `end` around each fault. A download that survives one fault also meets the next."""

    def __init__(self, mesh: Mesh) -> None:
        self._clients, self._server = mesh.clients, mesh.layout.server
        self._downloads: dict[str, _RunningDownload] = {}

    def begin(self) -> None:
        for client in self._clients:
            if client.name not in self._downloads or self._downloads[client.name].is_broken:
                self._downloads[client.name] = _RunningDownload(client, self._server)
        flows = [Flow(each.name, each.name, ANY_SOURCE, self._server) for each in self._clients]
        self._traffic = Traffic(flows, interval_s=PING_INTERVAL_S)
        time.sleep(_BEFORE_FAULT_S)
        if silent := self.wait_for_traffic():
            raise RuntimeError(f"no traffic before the fault: {', '.join(silent)}")
        for download in self._downloads.values():
            download.longest_pause_s = 0.0
        self._sessions_before = self._sessions()
        self._fault_s = time.time()

    def wait_for_traffic(self) -> list[str]:
        """Wait until each client gets a reply. Returns the clients that get none."""
        return wait_for_replies(self._traffic, _PATIENCE_S)

    def end(self) -> list[Outcome]:
        time.sleep(max(0, self._fault_s + _OBSERVED_MIN_S - time.time()))
        silent = self.wait_for_traffic()
        continues = {name: each.continues() for name, each in self._downloads.items()}
        sessions, ended_s = self._sessions(), time.time()
        self._traffic.stop()
        return [
            Outcome(
                client=name,
                replies_s=[round(each - self._fault_s, 3) for each in replies if each < ended_s],
                ended_s=ended_s - self._fault_s,
                has_traffic=name not in silent,
                kept_session=sessions[name] is not None and sessions[name] == self._sessions_before[name],
                kept_download=continues[name],
                download_pause_s=self._downloads[name].longest_pause_s,
            )
            for name, replies in self._traffic.replies().items()
        ]

    def _sessions(self) -> dict[str, str | None]:
        return {each.name: each.session().get("initiator-spi") for each in self._clients}
