"""Encodes and decodes rtnetlink messages with pyroute2. Its sockets need asyncio, so they are not used.

pyroute2 is imported on first use, because it costs 0.2 s and 12 MB, and the client agent and most commands
never need it. A gateway has loaded it with its kernel backend, before the event loop starts.
"""

import struct
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

lazy from pyroute2.netlink import rtnl
lazy from pyroute2.netlink.rtnl.marshal import MarshalRtnl

from gossipsa.backends.netlink.framing import NLM_F_REQUEST, Buffer, NetlinkFormatError, encode_request
from gossipsa.identifiers import IpAddress


def request(message_type: str, flags: int = 0, /, **values: object) -> bytearray:
    """Encode a request, such as `request("RTM_GETLINK", IFLA_IFNAME="eth0")`.

    Args:
        flags: NLM_F_* beside NLM_F_REQUEST.
        values: by pyroute2's names: fields in lower case, attributes in upper case. None is left out.
    """
    with _message(message_type) as message:
        message["header"]["flags"] = NLM_F_REQUEST | flags
        for name, value in values.items():
            if name in dict(message.fields):
                message[name] = value
            elif not message.valid_nla(name):
                # pyroute2 would drop it silently.
                raise TypeError(f"{message_type} has no field or attribute {name}")
            elif value is not None:
                message["attrs"].append((name, str(value) if isinstance(value, IpAddress) else value))
        message.encode()
        return bytearray(message.data)


@contextmanager
def decoded(message_type: str, payload: Buffer) -> Iterator[Any]:
    """Yield pyroute2's message for a payload, for use inside the block. Raises NetlinkFormatError."""
    with _message(message_type) as message:
        message.data = encode_request(message["header"]["type"], bytes(payload))
        try:
            message.decode()
            yield message
        except (struct.error, ValueError) as error:
            raise NetlinkFormatError(f"{message_type} message is malformed") from error


@contextmanager
def _message(message_type: str) -> Iterator[Any]:
    number = getattr(rtnl, message_type)
    message = MarshalRtnl.msg_map[number]()
    message["header"]["type"] = number
    try:
        yield message
    finally:
        _break_cycles(message)


def _break_cycles(message: Any) -> None:
    """Each message and attribute refers to itself, and a daemon with many clients collects no old cycles."""
    message.chain = []
    for attribute in dict.get(message, "attrs", ()):
        if hasattr(attribute, "cell"):
            _break_cycles(attribute.cell[1])
