"""Runs the reconciler on a program's own `Kernel` or `IkeDaemon` that was written for version 0.3.0.

Such classes know no decoy keys. As in that version, the IKE daemon therefore imports the real keys, and only
the outbound block keeps their SAs from counting from zero.
"""

from __future__ import annotations

import errno
from collections.abc import Sequence
from typing import Any, cast

from msgspec.structs import replace

from gossipsa.backends import ike_daemon
from gossipsa.backends.ike_daemon import ActivateIkeSa, IkeDaemon, ImportClient
from gossipsa.backends.kernel.backend import Answer, Kernel, KernelSa, OutboundBlock, SaId
from gossipsa.backends.kernel.sa_keys import KeyedSa, SaKey
from gossipsa.backends.reconciler.client_parts import sa_ids
from gossipsa.errors import IkeDaemonUnavailableError, KernelError
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ChildSa

_UNSETTLED = "the IKE daemon may still carry out an abandoned import"


def completed(kernel: Kernel, ike: IkeDaemon) -> tuple[Kernel, IkeDaemon]:
    """Return backends that have all current methods. gossipsa's own are returned as they are."""
    if _has(kernel, Kernel.replace_sas) and _has(ike, IkeDaemon.delete_child):
        return kernel, ike
    earlier = _EarlierIkeDaemon(ike, kernel)
    return cast(Kernel, _EarlierKernel(kernel, earlier)), cast(IkeDaemon, earlier)


def _has(backend: object, declared: Any) -> bool:
    """A subclass of the protocol inherits an empty method, which does not count."""
    method = getattr(backend, declared.__name__, declared)
    return getattr(method, "__func__", method) is not declared


class _EarlierIkeDaemon:
    def __init__(self, ike: IkeDaemon, kernel: Kernel) -> None:
        self._ike, self._kernel = ike, kernel
        self._imported: dict[ClientId, ImportClient] = {}
        self._abandoned: dict[ClientId, ImportClient] = {}

    def __getattr__(self, name: str) -> Any:
        return getattr(self._ike, name)

    async def import_clients(self, clients: Sequence[ImportClient]) -> tuple[ike_daemon.Answer, ...]:
        self._abandon([each.client for each in clients])
        if not await self.discard_abandoned():
            return (IkeDaemonUnavailableError(_UNSETTLED),) * len(clients)
        imports = [replace(each, with_decoy_keys=False) for each in clients]
        self._imported.update({each.client: each for each in imports})
        return await self._ike.import_clients(imports)

    async def activate_clients(self, clients: Sequence[ActivateIkeSa]) -> tuple[ike_daemon.Answer, ...]:
        for each in clients:
            self._imported.pop(each.client, None)
        return await self._ike.activate_clients(clients)

    async def forget_clients(self, clients: Sequence[ClientId]) -> tuple[ike_daemon.Answer, ...]:
        self._abandon(clients)
        return await self._ike.forget_clients(clients)

    async def delete_child(self, client: ClientId, child: ChildSa) -> None:
        can_delete = _has(self._ike, IkeDaemon.delete_child)
        await (self._ike.delete_child if can_delete else self._ike.rekey_child)(client, child)

    def forget_child(self, client: ClientId, child: ChildSa) -> None:
        if _has(self._ike, IkeDaemon.forget_child):
            self._ike.forget_child(client, child)

    async def discard_abandoned(self) -> bool:
        """Return True if no abandoned import has SAs, or can still get any."""
        if imports := list(self._abandoned.values()):
            for each, error in zip(imports, await self._ike.discard_imports(imports), strict=True):
                if error is None and not any(await self._kernel.delete_sas(sa_ids(each.state))):
                    self._abandoned.pop(each.client, None)
        return not self._abandoned

    def _abandon(self, clients: Sequence[ClientId]) -> None:
        for client in clients:
            if (imported := self._imported.pop(client, None)) and self._ike.may_install(client):
                self._abandoned[client] = imported


class _EarlierKernel:
    def __init__(self, kernel: Kernel, ike: _EarlierIkeDaemon) -> None:
        self._kernel, self._ike = kernel, ike

    def __getattr__(self, name: str) -> Any:
        return getattr(self._kernel, name)

    async def replace_sas(self, sas: Sequence[KeyedSa]) -> tuple[Answer, ...]:
        """The SAs already have the real keys. One that has entered a range must not stay without a limit."""
        numbered = await self._kernel.set_numbers([sa.numbers for sa in sas])
        answers = {sa.id: error for sa, error in zip(sas, numbered, strict=True)}
        limits = [sa.limit for sa in sas if sa.limit is not None and answers[sa.id] is None]
        for limit, error in zip(limits, await self._kernel.set_packet_limits(limits), strict=True):
            answers[limit.id] = error
        await self._kernel.delete_sas([limit.id for limit in limits if answers[limit.id] is not None])
        return tuple(answers[sa.id] for sa in sas)

    async def withdraw_sas(self, keys: Sequence[SaKey]) -> tuple[KernelSa | Answer, ...]:
        """A sampled outbound counter is not final, so only the replay windows are reported."""
        windows = {sa.id: sa for sa in await self._kernel.sas_of([k.id for k in keys if not k.is_outbound])}
        errors = await self._kernel.delete_sas([key.id for key in keys])
        return tuple(error or windows.get(key.id) for key, error in zip(keys, errors, strict=True))

    async def find_decoys(self, keys: Sequence[SaKey]) -> tuple[SaId, ...]:
        return ()

    async def unblock_outbound(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        if not await self._ike.discard_abandoned():
            return (KernelError(_UNSETTLED, errno=errno.EBUSY),) * len(blocks)
        return await self._kernel.unblock_outbound(blocks)
