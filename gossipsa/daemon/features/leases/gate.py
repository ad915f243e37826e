"""Delays new clients while charon could give them a wrong address. They retransmit.

The gate is an nftables table that drops handshakes, and expires by itself. strongSwan's unit loads the stored
rules before charon starts, because at boot that can be earlier than gossipsa.
"""

import os
from pathlib import Path

import trio

from gossipsa.backends.programs import load_nftables
from gossipsa.backends.strongswan.settings import POOL_FALLBACK_S
from gossipsa.config_files.input_files import file_bytes, path_exists
from gossipsa.daemon.doctor.host_facts import udp_listeners
from gossipsa.key_files import replace_file

FILE_NAME = "lease-gate.nft"
_TABLE = "table inet gossipsa_leases"
_REMOVAL = f"add {_TABLE}\ndelete {_TABLE}\n"


def _rules(port: int, nat_port: int) -> str:
    rules = ""
    # Offsets are in bits from the UDP header.
    for match, ike in ((port, 64), (f"{nat_port} @th,64,32 0", 96)):
        # The last transform of a liveness probe. Other gateways must see that charon runs.
        rules += f"udp dport {match} @th,{ike + 512},64 0x0000000804000001 accept\n"
        # IKEv1's Transaction, IKE_SA_INIT and IKE_AUTH, without the Response flag.
        for exchange in (6, 34, 35):
            rules += f"udp dport {match} @th,{ike + 144},8 {exchange} @th,{ike + 152},8 & 0x20 == 0 drop\n"
    return (
        f"{_REMOVAL}{_TABLE} {{\n"
        f"set closed {{ type inet_service; timeout {POOL_FALLBACK_S}s\n"
        f"elements = {{ {port}, {nat_port} }} }}\n"
        f"chain handshakes {{\n{rules}}}\n"
        "chain input { type filter hook input priority -10\n"
        'iif != "lo" udp dport @closed jump handshakes; }\n'
        "}\n"
    )


class Gate:
    """The table and the stored rules.

    Attributes:
        is_needed: charon had pools when it was last seen, by this instance of the daemon or an earlier one.
        problem: why the gate could not be closed; empty if it could.
    """

    def __init__(self, directory: Path, *, port: int, nat_port: int) -> None:
        self._file, self._rules = directory / FILE_NAME, _rules(port, nat_port)
        self._port = nat_port
        self._is_closed: bool | None = None
        self._is_stored: bool | None = None
        self._set_s = 0.0
        self._lock = trio.Lock()
        self.is_needed = os.path.exists(self._file)
        self.problem = ""

    async def store(self) -> None:
        """Store the rules for charon's next start, or delete them. Waits for the disk, and raises OSError."""
        if (is_needed := self.is_needed) != self._is_stored:
            await trio.to_thread.run_sync(self._store, is_needed, abandon_on_cancel=True)
            self._is_stored = is_needed

    def _store(self, is_needed: bool) -> None:
        rules, exists = self._rules.encode(), path_exists(self._file)
        if is_needed and not (exists and file_bytes(self._file) == rules):
            replace_file(self._file, rules)
        elif exists and not is_needed:
            self._file.unlink()

    def forget(self) -> None:
        """Make the next `set` act: charon's unit may have closed the gate, or it may have expired."""
        self._is_closed = None

    def extend(self) -> None:
        """Make the next `set` act if half of the gate's time is over."""
        if self._is_closed and trio.current_time() > self._set_s + POOL_FALLBACK_S / 2:
            self.forget()

    async def close_for_next_start(self) -> None:
        """Close the gate, and extend its time unless a charon that gossipsa cannot reach is serving."""
        ports = {each.port for each in udp_listeners()}
        if ports and self._port not in ports:
            self.forget()
        await self.set(is_closed=True)

    async def set(self, *, is_closed: bool) -> None:
        """Closing a closed gate does not extend its time, so that no fault keeps clients out for long."""
        async with self._lock:
            if is_closed != self._is_closed:
                self._is_closed, self._set_s = is_closed, trio.current_time()
                problem = await load_nftables(self._rules if is_closed else _REMOVAL)
                self.problem = problem if is_closed else self.problem or problem


async def remove_gate() -> None:
    """Let new clients in at once, after the daemon has stopped for good."""
    await load_nftables(_REMOVAL)
