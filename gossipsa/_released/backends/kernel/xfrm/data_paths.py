"""Implements `DataPaths` on Linux.

Only charon knows its configuration, so it installs the first clients of each kind itself. If two of them get
the same shape, later clients of that kind are installed directly. Two are needed to detect values that differ
for each client, such as `if_id_out = %unique`.
"""

from __future__ import annotations

import errno
import time
from collections.abc import Hashable, Iterator, Sequence
from typing import NamedTuple

import trio

from gossipsa.backends.kernel.backend import Answer, IkeDatagram, SaId, SetPacketLimit
from gossipsa.backends.kernel.client_sas import client_sas
from gossipsa.backends.kernel.data_paths import NewDataPath, NotInstalledError, OwnPolicy, own_reqid
from gossipsa.backends.kernel.prefix import prefix_of
from gossipsa.backends.kernel.xfrm._codec.data_path_messages import (
    ChildShape,
    encode_policies,
    encode_policy_request,
    encode_sa,
    is_encapsulated,
    kind_of,
    policies_of,
)
from gossipsa.backends.kernel.xfrm.data_path_shapes import read_shape, split_policy
from gossipsa.backends.kernel.xfrm.ike_sockets import IkeSockets
from gossipsa.backends.kernel.xfrm._codec.messages import encode
from gossipsa.backends.kernel.xfrm._codec.offload_modules import had_segmentation
from gossipsa.backends.kernel.xfrm._spd.policies import (
    decode_policy_record,
    execute_groups,
    local_network,
    remote_network,
)
from gossipsa.backends.kernel.xfrm.request_socket import RequestSocket
from gossipsa.backends.kernel.xfrm._sad.security_associations import SecurityAssociations
from gossipsa.backends.kernel.xfrm._sad.tunnel_interfaces import Carrier
from gossipsa.backends.kernel.xfrm._codec.uapi import (
    UserPolicyId,
    UserTemplate,
    UserTemplateField,
    XfrmAttribute,
    XfrmMessageType,
    family_of,
)
from gossipsa.errors import CallerError, KernelError
from gossipsa.ipsec.security_association import ClientState, ends_of

SHAPE_LASTS_S = 30.0
"""After this time charon installs two clients again, because its configuration may have been reloaded."""
_KINDS_MAX = 256
_AGREEING = 2
_AT_ONCE = 64
"""Clients encoded and sent before other tasks run: some milliseconds of work."""

Shape = tuple[ChildShape, ...]


class _Learned(NamedTuple):
    shape: Shape | None
    clients: int
    """How many clients were examined."""
    until_s: float


class XfrmDataPaths:
    """Learns shapes from charon's SAs and policies, and installs further clients in batches."""

    def __init__(self, requests: RequestSocket, associations: SecurityAssociations, ike: IkeSockets) -> None:
        self._requests = requests
        self._associations = associations
        self._ike = ike
        self._learned: dict[Hashable, _Learned] = {}

    async def learn(self, states: Sequence[ClientState]) -> None:
        now_s = trio.current_time()
        self._learned = {kind: each for kind, each in self._learned.items() if now_s < each.until_s}
        for state in states:
            kind = kind_of(state)
            known = self._learned.get(kind)
            is_full = len(self._learned) >= _KINDS_MAX if known is None else known.clients >= _AGREEING
            if kind is None or is_full:
                continue
            shape = await read_shape(self._requests, state)
            known = self._learned.get(kind) or _Learned(shape, 0, now_s + SHAPE_LASTS_S)
            agreed = shape if shape == known.shape else None
            self._learned[kind] = _Learned(agreed, known.clients + 1, known.until_s)

    def covers(self, state: ClientState) -> bool:
        return self._shape_of(state) is not None

    async def add(self, paths: Sequence[NewDataPath]) -> tuple[Answer, ...]:
        answers: list[Answer] = []
        for start in range(0, len(paths), _AT_ONCE):
            answers += await self._add(paths[start : start + _AT_ONCE])
        return tuple(answers)

    async def own_traffic(self) -> tuple[OwnPolicy, ...]:
        request = encode(XfrmMessageType.GETPOLICY, UserPolicyId())
        found = await self._requests.dump(request, decode_own_traffic, what="cannot list policies")
        return tuple(dict.fromkeys(found))

    async def redeliver(self, datagram: IkeDatagram) -> None:
        self._ike.redeliver(datagram)

    def _shape_of(self, state: ClientState) -> Shape | None:
        known = self._learned.get(kind_of(state)) if self._learned else None
        if known is None or known.clients < _AGREEING or trio.current_time() >= known.until_s:
            return None
        return known.shape

    async def _add(self, paths: Sequence[NewDataPath]) -> list[Answer]:
        answers: list[Answer] = [None] * len(paths)
        shapes: dict[int, Shape] = {}
        sas: list[list[bytearray]] = [[] for _ in paths]
        for index, path in enumerate(paths):
            shape = self._shape_of(path.state)
            try:
                if shape is not None:
                    sas[index], shapes[index] = list(_encode_sas(path, shape)), shape
            except (CallerError, KernelError):
                pass
            if index not in shapes:
                answers[index] = NotInstalledError("the client's SAs cannot be encoded", errno=errno.EINVAL)
        for index, refusal in (await self._add_policies(paths, shapes)).items():
            answers[index], sas[index] = refusal, []
        added = await execute_groups(self._requests, sas, lambda _: "cannot add the client's SAs", done=())
        answers = [first or second for first, second in zip(answers, added, strict=True)]
        self._associations.note_added(
            carrier
            for index, shape in shapes.items()
            if answers[index] is None
            for carrier in _carriers(paths[index].state, shape)
        )
        limits = [
            (index, limit)
            for index, path in enumerate(paths)
            if answers[index] is None
            for limit in _segmenting(path)
        ]
        limited = await self._associations.set_packet_limits([limit for _, limit in limits])
        for (index, _), answer in zip(limits, limited, strict=True):
            answers[index] = answers[index] or answer
        return answers

    async def _add_policies(
        self, paths: Sequence[NewDataPath], shapes: dict[int, Shape]
    ) -> dict[int, KernelError]:
        """Add policies, and return the failures by index. A client that meets another policy keeps none."""
        messages = {
            index: [
                message
                for child, shape in zip(paths[index].state.children, of_client, strict=True)
                for message in encode_policies(paths[index].state, child, shape)
            ]
            for index, of_client in shapes.items()
        }
        results = iter(await self._requests.execute([one for each in messages.values() for one in each]))
        failures: dict[int, KernelError] = {}
        for index, of_client in messages.items():
            refusals = [next(results) for _ in of_client]
            refused = [each for each in refusals if each is not None]
            if not refused:
                continue
            failures[index] = refused[0].to_error("cannot add the client's policies")
            if all(each.errno == errno.EEXIST for each in refused):
                deletions = zip(_encode_deletions(paths[index].state, shapes[index]), refusals, strict=True)
                added = [deletion for deletion, refusal in deletions if refusal is None]
                if not any(await self._requests.execute(added)):
                    failures[index] = NotInstalledError(str(failures[index]), errno=errno.EEXIST)
        return failures


def _segmenting(path: NewDataPath) -> list[SetPacketLimit]:
    """Return the limits of the SAs on which one counted packet may use many numbers: see `segmentation`."""
    if is_encapsulated(path.state):
        return []
    return [limit for limit in path.limits if had_segmentation(family_of(limit.id.destination))]


def _encode_sas(path: NewDataPath, shapes: Shape) -> Iterator[bytearray]:
    """Encode a client's SAs. Raises CallerError or KernelError."""
    sas, now_s = client_sas(path.state), int(time.time())
    limits = {limit.id: limit for limit in path.limits}
    numbers = {each.id: each for each in path.numbers}
    for later in _segmenting(path):
        # A packet limit alone would not stop this SA, so it may send nothing until it has a byte limit too.
        sent = numbers[later.id].sent or 0
        limits[later.id] = SetPacketLimit(id=later.id, soft=sent, hard=sent)
    for child, shape, outbound, inbound in zip(path.state.children, shapes, sas[::2], sas[1::2], strict=True):
        for sa, limit in ((inbound, None), (outbound, limits[outbound.id])):
            yield encode_sa(
                sa,
                child,
                shape,
                numbers=numbers[sa.id],
                limit=limit,
                is_encapsulated=is_encapsulated(path.state),
                now_s=now_s,
            )


def _carriers(state: ClientState, shapes: Shape) -> Iterator[Carrier]:
    for child, shape in zip(state.children, shapes, strict=True):
        local, remote = ends_of(child, state.ike_sa)
        sa_id = SaId(child.outbound_spi, remote)
        yield Carrier(id=sa_id, source=local, mark=None, interface_id=shape.outbound.interface_id)


def _encode_deletions(state: ClientState, shapes: Shape) -> Iterator[bytearray]:
    for child, shape in zip(state.children, shapes, strict=True):
        for policy in policies_of(child):
            yield encode_policy_request(XfrmMessageType.DELPOLICY, policy, shape.outbound, shape.inbound)


def decode_own_traffic(buffer: bytes | memoryview, start: int, end: int) -> OwnPolicy | None:
    """Decode an inbound policy if gossipsa added it. charon's have no SPI in the template."""
    encoded = split_policy(buffer, start, end).attributes.get(XfrmAttribute.TMPL, b"")
    if len(encoded) != UserTemplateField.layout.size:
        return None
    template = UserTemplate(*UserTemplateField.layout.unpack(encoded))
    spi = int.from_bytes(template.spi, "big")
    if not spi or template.reqid != own_reqid(spi):
        return None
    record = decode_policy_record(buffer, start, end)
    if record is None:
        return None
    remote, local = prefix_of(remote_network(record)), prefix_of(local_network(record))
    return OwnPolicy(remote, local, template.reqid, record.interface_id)
