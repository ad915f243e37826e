"""Adds and deletes gossipsa's block policies, and deletes the policies that a dead IKE daemon left.

A block must take precedence over the IKE daemon's policy for the same traffic. It must also differ from that
policy, or the kernel would treat the two as one when adding or deleting. Its selector therefore has a unique
value in the `user` field, which the kernel compares to identify policies but ignores when it matches packets.
"""

import errno
import ipaddress
import struct
from collections.abc import Awaitable, Callable, Collection, Container, Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from itertools import product
from socket import AF_INET, AF_INET6
from typing import NamedTuple

from gossipsa.backends.kernel.backend import Answer, BlockedTraffic, KernelSa, OutboundBlock, SaId
from gossipsa.backends.kernel.covering_network import covering_network
from gossipsa.backends.kernel.prefix import Prefix, covering_prefix, prefix_of
from gossipsa.backends.kernel.scope import PLAIN, Scope, scope_of
from gossipsa.backends.kernel.xfrm.codec.messages import around_selector, encode, interface_attributes
from gossipsa.backends.kernel.xfrm.codec.uapi import (
    SELECTOR,
    Action,
    Direction,
    Mark,
    MarkField,
    Selector,
    UserPolicyId,
    UserPolicyInfo,
    UserPolicyInfoField,
    UserTemplate,
    UserTemplateField,
    XfrmAttribute,
    XfrmMessageType,
    pack_prefix,
    unpack_address,
)
from gossipsa.backends.kernel.xfrm.pacing import paced
from gossipsa.backends.netlink.framing import NetlinkFormatError, split_attributes
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.errors import KernelError
from gossipsa.ipsec.traffic_selector import Network

BLOCK_USER = 0x67737061
"""The `user` value in the selectors of blocks: "gspa"."""

GUARD_USER = 0x67737067
"""The `user` value in the selectors of guards (see `guards`): "gspg"."""

ABSENCE_USER = 0x67737062
"""The `user` value in the selectors of `absence_guards`: "gspb"."""

_SCOPED_USER = 0x67737063
"""The `user` value of the blocks for one mark or interface ID: "gspc"."""

_BLOCK_USERS = (BLOCK_USER, _SCOPED_USER)
_OWN_USERS = frozenset({*_BLOCK_USERS, GUARD_USER, ABSENCE_USER})
_USER = struct.Struct("=I")
_USER_OFFSET = SELECTOR.size - _USER.size
_INFO_BYTES = UserPolicyInfoField.layout.size
_ANY = (Prefix(32, 0, 0), Prefix(128, 0, 0))
_INBOUND = (Direction.IN, Direction.FORWARD)
_GONE = (errno.ENOENT, errno.ESRCH)


class PolicyRecord(NamedTuple):
    """The fields of a listed policy that are needed to delete it."""

    selector: Selector
    policy_index: int
    direction: int
    mark: Mark | None
    interface_id: int
    is_trap: bool
    """True for a policy without an SA, whose traffic makes charon connect (`start_action = trap`)."""
    sa: SaId | None = None
    """The SA that an outbound policy names."""
    reqid: int = 0

    @property
    def scope(self) -> Scope:
        return scope_of(self.mark, self.interface_id)


class Policies:
    """Changes the SPD through a request socket.

    Args:
        priority: the best priority that a block gets. Lower numbers take precedence.
        interface_ids: the XFRM interface IDs to which blocks without a scope apply. 0 is no interface ID.
        left: gossipsa's policies that an earlier instance left.
    """

    def __init__(
        self,
        requests: RequestSocket,
        *,
        priority: int,
        interface_ids: Iterable[int],
        left: Iterable[PolicyRecord] = (),
    ) -> None:
        self._requests = requests
        self._priority = priority
        self._interface_ids = dict.fromkeys(interface_ids)
        self._configured = [Scope(interface_id=each) for each in self._interface_ids]
        self._left_wide: dict[Network, dict[Selector, None]] = {}
        """Leftover blocks that match any source, as older versions created them, by destination."""
        self._inbound: set[tuple[Selector, Scope]] = set()
        """The inbound blocks that may exist. Most blocks have none."""
        self._ranks: dict[tuple[Selector, Scope], int] = {}
        """The priorities of the outbound blocks that have their own."""
        for record in left:
            if record.direction != Direction.OUT:
                self._inbound.add((record.selector, record.scope))
            if record.selector.user == BLOCK_USER:
                self._interface_ids[record.interface_id] = None
                if record.direction == Direction.OUT and record.selector.source_prefix_bits == 0:
                    self._left_wide.setdefault(remote_network(record), {})[record.selector] = None

    @property
    def interface_ids(self) -> Collection[int]:
        """The XFRM interface IDs to which blocks apply."""
        return self._interface_ids.keys()

    async def block(
        self, blocks: Sequence[OutboundBlock], *, interface_ids: Iterable[int] = ()
    ) -> tuple[Answer, ...]:
        """Add block policies.

        Args:
            interface_ids: additional XFRM interface IDs, for these and all later blocks of unknown scope.
        """
        self._interface_ids.update(dict.fromkeys(interface_ids))
        messages = [
            [
                self._encode(block, selector, scope, Direction.OUT)
                for selector, scope in product(block_selectors(block), self._scopes(block))
            ]
            async for block in paced(blocks)
        ]
        return await self._execute(messages, blocks, "cannot block traffic to", done=(errno.EEXIST,))

    async def block_inbound(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        """Add block policies for the opposite direction."""
        messages = []
        async for block in paced(blocks):
            policies = list(product(map(_mirrored, block_selectors(block)), self._scopes(block)))
            self._inbound.update(policies)
            messages.append(
                [self._encode(block, *each, direction) for each in policies for direction in _INBOUND]
            )
        return await self._execute(messages, blocks, "cannot block traffic from", done=(errno.EEXIST,))

    async def unblock(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        """Delete blocks in both directions. An outbound block stays if its inbound one does."""
        inbound = await self.unblock_inbound(blocks)
        messages = [
            [
                self._encode_end(selector, scope)
                for selector in (() if refusal else (*block_selectors(block), *self._take_left(block)))
                for scope in self._possible_scopes(block)
            ]
            async for block, refusal in paced(list(zip(blocks, inbound, strict=True)))
        ]
        outbound = await self._execute(messages, blocks, "cannot unblock traffic to", done=_GONE)
        return tuple(first or second for first, second in zip(inbound, outbound, strict=True))

    async def unblock_inbound(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        """Delete what `block_inbound` has added, in this instance or an earlier one."""
        if not self._inbound:
            return (None,) * len(blocks)
        selectors = [
            self._inbound.intersection(
                product(map(_mirrored, block_selectors(block)), self._possible_scopes(block))
            )
            async for block in paced(blocks)
        ]
        messages = [
            [_encode_unblock(*each, direction) for each in of_block for direction in _INBOUND]
            async for of_block in paced(selectors)
        ]
        answers = await self._execute(messages, blocks, "cannot unblock traffic from", done=_GONE)
        for of_block, answer in zip(selectors, answers, strict=True):
            if answer is None:
                self._inbound -= of_block
        return answers

    async def blocked_traffic(self) -> BlockedTraffic:
        """List the blocks without a scope. Raises KernelError."""
        return frozenset((remote, local) for remote, local, _ in await self._listed(BLOCK_USER))

    async def scoped_blocks(self) -> list[tuple[Prefix, Prefix | None, Scope]]:
        """List the other blocks. Raises KernelError."""
        return await self._listed(_SCOPED_USER)

    async def inbound_blocks(self) -> list[tuple[Prefix, Prefix | None, Scope]]:
        """List the inbound blocks, each as the outbound one whose removal deletes it. Raises KernelError."""
        records = [
            record
            async for record in paced(await self._own())
            if record.selector.user in _BLOCK_USERS and record.direction != Direction.OUT
        ]
        self._inbound.update((each.selector, each.scope) for each in records)
        return [
            (*_blocked_ends(each), PLAIN if each.selector.user == BLOCK_USER else each.scope)
            async for each in paced(records)
        ]

    async def _listed(self, user: int) -> list[tuple[Prefix, Prefix | None, Scope]]:
        return [
            (*_blocked_ends(record), record.scope)
            async for record in paced(await self._own())
            if record.selector.user == user and record.direction == Direction.OUT
        ]

    async def _own(self) -> list[PolicyRecord]:
        return await self._requests.dump(
            encode(XfrmMessageType.GETPOLICY, UserPolicyId()), decode_own_policy, what="cannot list policies"
        )

    def _scopes(self, block: OutboundBlock) -> list[Scope]:
        """Return the scopes in which a block needs a policy."""
        return self._configured if block.scope == PLAIN else self._possible_scopes(block)

    def _possible_scopes(self, block: OutboundBlock) -> list[Scope]:
        """Return those in which it may have one, if it was added while its scope was unknown."""
        if block.scope is None or block.scope == PLAIN:
            return [Scope(interface_id=each) for each in self._interface_ids]
        return [block.scope]

    def _encode(
        self, block: OutboundBlock, selector: Selector, scope: Scope, direction: Direction
    ) -> bytearray:
        priority, kind = block.priority, XfrmMessageType.NEWPOLICY
        if direction == Direction.OUT and (priority or (selector, scope) in self._ranks):
            # A primary and a backup tunnel share one block, which must precede the policies of both.
            priority = self._ranks[selector, scope] = min(
                priority, self._ranks.get((selector, scope), priority)
            )
            kind = XfrmMessageType.UPDPOLICY
        return _encode_block(selector, max(self._priority, priority), scope, direction, kind)

    def _encode_end(self, selector: Selector, scope: Scope) -> bytearray:
        self._ranks.pop((selector, scope), None)
        return _encode_unblock(selector, scope, Direction.OUT)

    def _take_left(self, block: OutboundBlock) -> Iterator[Selector]:
        for selector in block.destinations if self._left_wide and block.scope in (None, PLAIN) else ():
            yield from self._left_wide.pop(covering_network(selector), ())

    async def delete_others(
        self,
        towards: Sequence[OutboundBlock],
        by_remote: Mapping[Network, Mapping[int, PolicyRecord]],
        *,
        deleted: Callable[[PolicyRecord], None] = lambda _: None,
        find_sas: Callable[[Sequence[SaId]], Awaitable[Sequence[KernelSa]]] | None = None,
    ) -> tuple[Answer, ...]:
        """Delete the policies between these networks, in all directions, except gossipsa's own.

        Trap policies stay. They belong to a running daemon, and without them packets would leave unencrypted.

        Args:
            by_remote: the result of `PolicyListing.by_remote`.
            deleted: called with each policy that is now gone.
            find_sas: if given, policies stay wherever an outbound one names an SA that this finds.
        """
        records = [
            [
                record
                for remote in dict.fromkeys(covering_network(selector) for selector in block.destinations)
                for record in by_remote.get(remote, {}).values()
                if not record.is_trap
                and block.scope in (None, record.scope)
                and (not block.sources or local_network(record) in map(covering_network, block.sources))
            ]
            async for block in paced(towards)
        ]
        if find_sas is not None:
            named = [record.sa for group in records for record in group if record.sa is not None]
            present = {sa.id for sa in await find_sas(named)}
            records = [_unused(group, present) for group in records]
        messages = [list(map(encode_delete, group)) async for group in paced(records)]
        answers = await self._execute(messages, towards, "cannot delete the policies for", done=_GONE)
        for group, answer in zip(records, answers, strict=True):
            for record in group if answer is None else ():
                deleted(record)
        return answers

    async def _execute(
        self,
        messages: Sequence[Sequence[bytearray]],
        blocks: Sequence[OutboundBlock],
        what: str,
        *,
        done: tuple[int, ...],
    ) -> tuple[Answer, ...]:
        return await execute_groups(
            self._requests, messages, lambda index: f"{what} {_describe(blocks[index])}", done=done
        )


def _blocked_ends(record: PolicyRecord) -> tuple[Prefix, Prefix | None]:
    """Return the client's side of a block, and the gateway's unless that is any address."""
    local = local_network(record)
    return prefix_of(remote_network(record)), prefix_of(local) if local.prefixlen else None


def _unused(records: Sequence[PolicyRecord], present: Container[SaId | None]) -> list[PolicyRecord]:
    """Return the policies, in all directions, between networks whose outbound policies have no SA."""
    used = {(remote_network(each), local_network(each)) for each in records if each.sa in present}
    return [each for each in records if not used or (remote_network(each), local_network(each)) not in used]


async def execute_groups(
    requests: RequestSocket,
    messages: Sequence[Sequence[bytearray]],
    describe: Callable[[int], str],
    *,
    done: tuple[int, ...],
) -> tuple[Answer, ...]:
    """Send each item's group of messages, and return the first error of each group.

    Args:
        describe: returns the start of the error message for an item's index.
        done: errno values that count as success, because there was nothing to do.
    """
    owners = [index for index, group in enumerate(messages) for _ in group]
    refusals = await requests.execute([message for group in messages for message in group])
    answers: list[KernelError | None] = [None] * len(messages)
    for index, refusal in zip(owners, refusals, strict=True):
        if refusal is not None and refusal.errno not in done and answers[index] is None:
            answers[index] = refusal.to_error(describe(index))
    return tuple(answers)


def _describe(block: OutboundBlock) -> str:
    first, *more = (str(covering_network(selector)) for selector in block.destinations)
    return f"{first} and {len(more)} more" if more else first


def block_selectors(block: OutboundBlock) -> list[Selector]:
    """Return the selectors of a block: each source with each destination of its address family, all ports."""
    destinations = dict.fromkeys(map(covering_prefix, block.destinations))
    user = BLOCK_USER if block.scope in (None, PLAIN) else _SCOPED_USER
    return _selectors(destinations, dict.fromkeys(map(covering_prefix, block.sources)), user)


def _mirrored(selector: Selector) -> Selector:
    return selector._replace(
        destination=selector.source,
        source=selector.destination,
        destination_prefix_bits=selector.source_prefix_bits,
        source_prefix_bits=selector.destination_prefix_bits,
    )


def drop_selectors(
    destinations: Iterable[Network], sources: Collection[Network], *, user: int
) -> list[Selector]:
    """Return a selector for each pair of source and destination. No sources means any source."""
    return _selectors(map(prefix_of, destinations), [*map(prefix_of, sources)], user)


def _selectors(destinations: Iterable[Prefix], sources: Collection[Prefix], user: int) -> list[Selector]:
    return [
        Selector(
            pack_prefix(destination),
            pack_prefix(source),
            family=AF_INET if destination.width == 32 else AF_INET6,
            destination_prefix_bits=destination.length,
            source_prefix_bits=source.length,
            user=user,
        )
        for destination in destinations
        for source in sources or _ANY
        if source.width == destination.width
    ]


def encode_block(
    selector: Selector, *, priority: int, interface_id: int, direction: Direction = Direction.OUT
) -> bytearray:
    """Encode the NEWPOLICY that drops traffic matching a selector."""
    return _encode_block(
        selector, priority, Scope(interface_id=interface_id), direction, XfrmMessageType.NEWPOLICY
    )


def _encode_block(
    selector: Selector, priority: int, scope: Scope, direction: Direction, kind: XfrmMessageType
) -> bytearray:
    head, tail = _block_frame(priority, scope, direction, kind)
    return bytearray(head + SELECTOR.pack(*selector) + tail)


@lru_cache(maxsize=256)
def _block_frame(
    priority: int, scope: Scope, direction: Direction, kind: XfrmMessageType
) -> tuple[bytes, bytes]:
    body = UserPolicyInfo(priority=priority, direction=direction, action=Action.BLOCK)
    return around_selector(encode(kind, body, _scope_attributes(scope)))


def encode_unblock(
    selector: Selector, *, interface_id: int, direction: Direction = Direction.OUT
) -> bytearray:
    """Encode the DELPOLICY for a block or a guard."""
    return _encode_unblock(selector, Scope(interface_id=interface_id), direction)


def _encode_unblock(selector: Selector, scope: Scope, direction: Direction) -> bytearray:
    body = UserPolicyId(selector=SELECTOR.pack(*selector), direction=direction)
    return encode(XfrmMessageType.DELPOLICY, body, _scope_attributes(scope))


def _scope_attributes(scope: Scope) -> list[tuple[str, object]]:
    mark = [("XFRMA_MARK", Mark(scope.mark, scope.mask))] if scope.mask else []
    return [*mark, *interface_attributes(scope.interface_id)]


def encode_delete(record: PolicyRecord) -> bytearray:
    """Encode a DELPOLICY by index, which cannot match any other policy."""
    body = UserPolicyId(
        selector=SELECTOR.pack(*record.selector), policy_index=record.policy_index, direction=record.direction
    )
    mark = [] if record.mark is None else [("XFRMA_MARK", record.mark)]
    return encode(XfrmMessageType.DELPOLICY, body, [*mark, *interface_attributes(record.interface_id)])


def remote_network(record: PolicyRecord) -> Network:
    """Return the client's side of a policy: the destination if it is outbound, otherwise the source."""
    return _end(record.selector, is_destination=record.direction == Direction.OUT)


def local_network(record: PolicyRecord) -> Network:
    """Return the gateway's side of a policy."""
    return _end(record.selector, is_destination=record.direction != Direction.OUT)


def _end(selector: Selector, *, is_destination: bool) -> Network:
    if is_destination:
        packed, prefix_bits = selector.destination, selector.destination_prefix_bits
    else:
        packed, prefix_bits = selector.source, selector.source_prefix_bits
    return ipaddress.ip_network((unpack_address(packed, selector.family), prefix_bits), strict=False)


def is_own_selector(selector: bytes) -> bool:
    """True for the encoded selector of gossipsa's block or guard."""
    return _USER.unpack_from(selector, _USER_OFFSET)[0] in _OWN_USERS


def decode_own_policy(buffer: bytes | bytearray | memoryview, start: int, end: int) -> PolicyRecord | None:
    """Decode a NEWPOLICY message of a dump. Returns None unless it is gossipsa's block or guard.

    Raises:
        NetlinkFormatError: truncated or malformed.
    """
    # Fast path: nearly all policies belong to the IKE daemon.
    if end - start >= SELECTOR.size and _USER.unpack_from(buffer, start + _USER_OFFSET)[0] not in _OWN_USERS:
        return None
    if (record := _decode_policy(buffer, start, end)) is None:
        return None
    is_inbound_block = record.direction in _INBOUND and record.selector.user in _BLOCK_USERS
    return record if record.direction == Direction.OUT or is_inbound_block else None


def decode_policy_record(buffer: bytes | bytearray | memoryview, start: int, end: int) -> PolicyRecord | None:
    """Decode a NEWPOLICY message of a dump. Returns None for socket policies, sub-policies and our own.

    Raises:
        NetlinkFormatError: truncated or malformed.
    """
    if (record := _decode_policy(buffer, start, end)) is None:
        return None
    return None if record.direction > Direction.FORWARD or record.selector.user in _OWN_USERS else record


def _decode_policy(buffer: bytes | bytearray | memoryview, start: int, end: int) -> PolicyRecord | None:
    if end - start < _INFO_BYTES:
        raise NetlinkFormatError("policy in a netlink dump is truncated")
    info = UserPolicyInfo(*UserPolicyInfoField.layout.unpack_from(buffer, start))
    selector = Selector(*SELECTOR.unpack(info.selector))
    width = 32 if selector.family == AF_INET else 128
    if max(selector.destination_prefix_bits, selector.source_prefix_bits) > width:
        raise NetlinkFormatError("selector of a policy has an impossible prefix")
    mark, interface_id, is_trap, sa, reqid = None, 0, False, None, 0
    try:
        for kind, value, _ in split_attributes(buffer, start + _INFO_BYTES, end):
            if kind == XfrmAttribute.TMPL:
                template = UserTemplate(*UserTemplateField.layout.unpack_from(buffer, value))
                reqid = template.reqid
                is_trap = info.direction == Direction.OUT and not any(template.spi)
                if info.direction == Direction.OUT and not is_trap:
                    sa = _named_sa(template, selector)
            elif kind == XfrmAttribute.MARK:
                mark = Mark(*MarkField.layout.unpack_from(buffer, value))
            elif kind == XfrmAttribute.IF_ID:
                (interface_id,) = struct.unpack_from("=I", buffer, value)
            elif kind == XfrmAttribute.POLICY_TYPE and any(struct.unpack_from("B", buffer, value)):
                # Mobile IPv6 adds its headers with sub-policies. They have the selectors of IPsec's policies.
                return None
    except struct.error as error:
        raise NetlinkFormatError("attribute of a policy is truncated") from error
    return PolicyRecord(selector, info.policy_index, info.direction, mark, interface_id, is_trap, sa, reqid)


def _named_sa(template: UserTemplate, selector: Selector) -> SaId:
    """Return the SA of an outbound template. In transport mode, the template has no addresses."""
    if any(template.destination):
        destination = unpack_address(template.destination, template.family)
    else:
        destination = unpack_address(selector.destination, selector.family)
    return SaId(int.from_bytes(template.spi, "big"), destination)
