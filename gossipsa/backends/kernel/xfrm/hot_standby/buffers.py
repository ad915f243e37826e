"""Implements `Buffers` on Linux.

A batch of clients is sent in five writes, and a client that fails in one is left out of the others:

1. Inbound policies. They show a clash with another connection before any key is in the kernel.
2. Outbound SAs. Nothing uses them yet.
3. Outbound policies. Each finds its SA, so no larval SA arises.
4. Routes, each after its guard policy. The traffic that they attract is encrypted.
5. Inbound SAs. The reply to the first packet finds its policy and its route.
"""

import errno
import time
from collections.abc import Callable, Iterable, Sequence
from itertools import chain
from socket import AF_INET, AF_INET6

from gossipsa.backends.kernel.backend import Answer, IkeDatagram
from gossipsa.backends.kernel.buffers import Blueprint, ChildSettings, UndoneError
from gossipsa.backends.kernel.data_paths import NotInstalledError, OwnPolicy, own_reqid
from gossipsa.backends.kernel.prefix import prefix_of
from gossipsa.backends.kernel.xfrm.codec.data_path_messages import kind_of
from gossipsa.backends.kernel.xfrm.codec.messages import encode, interface_attributes
from gossipsa.backends.kernel.xfrm.codec.offload_modules import has_segmentation
from gossipsa.backends.kernel.xfrm.codec.uapi import (
    SELECTOR,
    UserPolicyId,
    UserPolicyInfoField,
    UserTemplate,
    UserTemplateField,
    XfrmAttribute,
    XfrmMessageType,
    family_of,
)
from gossipsa.backends.kernel.xfrm.hot_standby.client_buffer import ClientBuffer, encode_client
from gossipsa.backends.kernel.xfrm.ike_sockets import IkeSockets
from gossipsa.backends.kernel.xfrm.routing.client_routes import ClientRoutes
from gossipsa.backends.kernel.xfrm.sad.security_associations import SecurityAssociations
from gossipsa.backends.kernel.xfrm.spd.policies import (
    PolicyRecord,
    decode_policy_record,
    encode_delete,
    local_network,
    remote_network,
)
from gossipsa.backends.netlink.framing import HEADER, NetlinkRefusal, split_attributes
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.errors import CallerError, KernelError
from gossipsa.ipsec.security_association import ClientState

_UNANSWERED = (errno.ETIMEDOUT, errno.ENOBUFS)
"""After these errors, the kernel may or may not have carried the request out."""


class _Sending:
    """The progress of one batch.

    Attributes:
        left: the clients that have not failed.
    """

    def __init__(self, requests: RequestSocket, buffers: Sequence[ClientBuffer]) -> None:
        self._requests = requests
        self._written: list[tuple[list[bytearray], list[NetlinkRefusal | None]]] = []
        self.left = list(buffers)
        self.errors: dict[ClientBuffer, KernelError] = {}

    async def write(self, what: str, messages_of: Callable[[ClientBuffer], list[bytearray]]) -> None:
        groups = list(map(messages_of, self.left))
        messages = list(chain.from_iterable(groups))
        execute = self._requests.execute_in_slices if what == "policies" else self._requests.execute
        refusals = await execute(messages)
        self._written.append((messages, refusals))
        if any(refusals):
            self.note(
                [buffer for buffer, group in zip(self.left, groups, strict=True) for _ in group],
                [each.to_error(f"cannot add the client's {what}") if each else None for each in refusals],
            )

    def note(self, owners: Iterable[ClientBuffer], answers: Sequence[Answer]) -> None:
        if any(answers):
            self.errors |= {buffer: error for buffer, error in zip(owners, answers, strict=True) if error}
            self.left = [buffer for buffer in self.left if buffer not in self.errors]

    def accepted(self) -> set[int]:
        """Return the identities of the messages that the kernel may have carried out."""
        return {
            id(message)
            for messages, refusals in self._written
            for message, refusal in zip(messages, refusals, strict=True)
            if refusal is None or refusal.errno in _UNANSWERED
        }


class XfrmBuffers:
    worthwhile_from = 12

    def __init__(
        self,
        requests: RequestSocket,
        associations: SecurityAssociations,
        routes: ClientRoutes,
        ike: IkeSockets,
    ) -> None:
        self._requests = requests
        self._associations = associations
        self._routes = routes
        self._ike = ike

    def covers(self, state: ClientState, settings: tuple[ChildSettings | None, ...]) -> bool:
        return None not in settings and kind_of(state) is not None

    async def encode(self, blueprints: Sequence[Blueprint]) -> list[ClientBuffer | None]:
        buffers = list(map(_try_to_encode, blueprints))
        wanted = [
            (index, route, [each for each in buffer.carriers if each.id in route.carriers])
            for index, buffer in enumerate(buffers)
            if buffer is not None
            for route in blueprints[index].routes or ()
        ]
        if wanted:
            indexes, routes, carriers = zip(*wanted, strict=True)
            for index, route in zip(indexes, await self._routes.encode(routes, carriers), strict=True):
                if route is None or (buffer := buffers[index]) is None:
                    buffers[index] = None
                else:
                    buffer.routes += (route,)
        return buffers

    async def send(self, buffers: Sequence[ClientBuffer]) -> tuple[Answer, ...]:
        for buffer in buffers:
            if buffer.is_sent:
                raise CallerError("a client's messages were sent before, so their sequence numbers are spent")
            buffer.is_sent = True
        sending, now_s = _Sending(self._requests, buffers), int(time.time())
        await sending.write("policies", lambda each: each.inbound_policies)
        keyless = set(sending.errors)
        await sending.write("SAs", lambda each: [sa.created_at(now_s) for sa in each.outbound_sas])
        await self._limit_bytes(sending)
        await sending.write("policies", lambda each: each.outbound_policies)
        routed = sending.left
        if routes := [route for each in routed for route in each.routes]:
            sending.note((each for each in routed for _ in each.routes), await self._routes.send(routes))
        await sending.write("SAs", lambda each: [sa.created_at(now_s) for sa in each.inbound_sas])
        self._associations.note_added(carrier for each in sending.left for carrier in each.carriers)

        accepted = sending.accepted() if sending.errors else set()
        for buffer, error in sending.errors.items():
            if await self._undo(buffer, accepted, is_routed=buffer in routed):
                kind = NotInstalledError if buffer in keyless else UndoneError
                sending.errors[buffer] = kind(str(error), errno=error.errno)
        return tuple(map(sending.errors.get, buffers))

    async def delete_policies(self, buffers: Sequence[ClientBuffer]) -> tuple[Answer, ...]:
        """Delete the policies that `send` has added. A refusal fails all these clients."""
        policies = [one for each in buffers for one in (*each.outbound_policies, *each.inbound_policies)]
        refusal = next(filter(None, await self._delete_policies(policies)), None)
        return (refusal.to_error("cannot delete the client's policies") if refusal else None,) * len(buffers)

    async def own_traffic(self) -> tuple[OwnPolicy, ...]:
        request = encode(XfrmMessageType.GETPOLICY, UserPolicyId())
        found = await self._requests.dump(request, decode_own_traffic, what="cannot list policies")
        return tuple(dict.fromkeys(found))

    async def redeliver(self, datagram: IkeDatagram) -> None:
        self._ike.redeliver(datagram)

    async def _limit_bytes(self, sending: _Sending) -> None:
        """The kernel may have loaded its segmentation module since the encoding, even for these very SAs."""
        self._associations.note_limits(limit for each in sending.left for limit in each.with_byte_limits)
        late = [(each, limit) for each in sending.left for limit in each.without_byte_limits]
        families = [*filter(has_segmentation, (AF_INET, AF_INET6))] if late else []
        if late := [(each, limit) for each, limit in late if family_of(limit.id.destination) in families]:
            owners, limits = zip(*late, strict=True)
            sending.note(owners, await self._associations.set_packet_limits(limits))

    async def _undo(self, buffer: ClientBuffer, accepted: set[int], *, is_routed: bool) -> bool:
        """Delete what was added, in reverse order, and nothing that it clashed with. False if that fails."""
        inbound, outbound = (
            [sa.id for sa in sas if id(sa.message) in accepted]
            for sas in (buffer.inbound_sas, buffer.outbound_sas)
        )
        policies = [m for m in (*buffer.outbound_policies, *buffer.inbound_policies) if id(m) in accepted]
        routes = [each.route.destination for each in buffer.routes if is_routed]
        return not (
            any(await self._associations.delete(inbound))
            or (routes and any(await self._routes.delete(routes)))
            or any(await self._delete_policies(policies))
            or any(await self._associations.delete(outbound))
        )

    async def _delete_policies(self, messages: Sequence[bytearray]) -> list[NetlinkRefusal | None]:
        """Spares the policies that charon has replaced meanwhile, for a client that has just reconnected."""
        added = [*filter(None, (decode_policy_record(each, HEADER.size, len(each)) for each in messages))]
        found = await self._requests.ask(list(map(_encode_lookup, added)), decode_policy_record)
        own = [
            now
            for before, now in zip(added, found, strict=True)
            if isinstance(now, PolicyRecord) and now.reqid == before.reqid
        ]
        unread = [each for each in found if isinstance(each, NetlinkRefusal) and each.errno != errno.ENOENT]
        return [*unread, *await self._requests.execute(list(map(encode_delete, own)))]


def _try_to_encode(blueprint: Blueprint) -> ClientBuffer | None:
    try:
        return encode_client(blueprint)
    except CallerError, KernelError:
        return None


def _encode_lookup(policy: PolicyRecord) -> bytearray:
    body = UserPolicyId(selector=SELECTOR.pack(*policy.selector), direction=policy.direction)
    return encode(XfrmMessageType.GETPOLICY, body, interface_attributes(policy.interface_id))


def decode_own_traffic(buffer: bytes | memoryview, start: int, end: int) -> OwnPolicy | None:
    """Decode an inbound policy if gossipsa added it. charon's have no SPI in the template."""
    for kind, value, value_end in split_attributes(buffer, start + UserPolicyInfoField.layout.size, end):
        if kind == XfrmAttribute.TMPL and value_end - value == UserTemplateField.layout.size:
            template = UserTemplate(*UserTemplateField.layout.unpack_from(buffer, value))
            spi = int.from_bytes(template.spi, "big")
            if spi and template.reqid == own_reqid(spi) and (own := decode_policy_record(buffer, start, end)):
                remote, local = prefix_of(remote_network(own)), prefix_of(local_network(own))
                return OwnPolicy(remote, local, template.reqid, own.interface_id)
    return None
