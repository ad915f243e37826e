"""Runs an operator's program, or nft, without a shell and within a time limit."""

import errno
import os
import re
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress

import trio

from gossipsa.backends.services import child_environment
from gossipsa.errors import KernelError

_REASON_BYTES_MAX = 512
_READ_BYTES = 4096
_NFT_TIMEOUT_S = 5.0


async def run_program(
    command: Sequence[str], *, timeout_s: float, environment: Mapping[str, str] | None = None
) -> str | None:
    """Run a program once. Returns the reason for a failure, or None on success."""
    try:
        process = await trio.lowlevel.open_process(
            list(command),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            start_new_session=True,
            env=child_environment() if environment is None else environment,
        )
    except OSError as error:
        return error.strerror or str(error)
    said = bytearray()
    assert process.stderr is not None
    try:
        with trio.move_on_after(timeout_s) as limit:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(_read, process.stderr, said)
                await process.wait()
                # A background child of the program may keep standard error open.
                nursery.cancel_scope.deadline = trio.current_time() + 0.1
    finally:
        _kill_all(process)
        with trio.CancelScope(shield=True):
            await process.wait()
            await process.stderr.aclose()
    if limit.cancelled_caught:
        return f"timed out after {timeout_s:g} s"
    if process.returncode == 0:
        return None
    text = said[-_REASON_BYTES_MAX:].decode("utf-8", "replace").strip()
    return f"exit status {process.returncode}" + (f": {text}" if text else "")


async def load_nftables(rules: str) -> str:
    """Load rules as one transaction. Returns the reason for a failure; empty on success."""
    program = shutil.which("nft", path=f"{os.environ.get('PATH', os.defpath)}:/usr/sbin:/sbin")
    if program is None:
        return "nft is not installed"
    with trio.move_on_after(_NFT_TIMEOUT_S):
        try:
            done = await trio.run_process(
                [program, "-f", "-"], stdin=rules.encode(), capture_stderr=True, check=False
            )
        except OSError as error:
            return f"nft: {error.strerror}"
        first_line = done.stderr.decode(errors="replace").partition("\n")[0]
        return f"nft: {first_line}" if done.returncode else ""
    return "nft did not finish"


def why_not_runnable(file: str) -> str:
    """Say why a program cannot be started; empty if it can. Blocks."""
    if (path := shutil.which(file)) is None:
        return "it is missing or not executable"
    with suppress(OSError), open(path, "rb") as opened:
        if (line := re.match(rb"#![ \t]*([^ \t\n\0]+)", opened.read(256))) and not os.access(
            line[1], os.X_OK
        ):
            return f"its interpreter {os.fsdecode(line[1])!r} is missing"
    return ""


def is_exit_status(reason: str, status: int) -> bool:
    """True if a result of `run_program` says that the program exited with this status."""
    return reason.partition(":")[0] == f"exit status {status}"


async def _read(stream: trio.abc.ReceiveStream, said: bytearray) -> None:
    while chunk := await stream.receive_some(_READ_BYTES):
        said += chunk
        del said[:-_REASON_BYTES_MAX]


def _kill_all(process: trio.Process) -> None:
    """Kill the program's whole process group."""
    try:
        os.killpg(process.pid, 9)
    except ProcessLookupError:
        return
    except PermissionError as error:
        raise KernelError(f"cannot kill process {process.pid}", errno=error.errno or errno.EPERM) from None
