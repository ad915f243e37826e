"""The kernel's messages about connection tracking entries."""

from collections import defaultdict
from collections.abc import Iterator

from gossipsa.backends.netlink.framing import HEADER, NetlinkFormatError
from gossipsa.core.model.flows import ICMPV6
from gossipsa.daemon.features.conntrack.messages import decode_flow, encode_creation
from tests.flow_samples import flow
from tests.fuzz.target import Target, name_of


def targets() -> Iterator[Target]:
    flows = (flow("10.0.0.1", "192.0.2.1"), flow("fd00::1", "2001:db8::1", protocol=ICMPV6))
    yield Target(
        name="conntrack-entry",
        run=lambda data: decode_flow(data, 0, len(data)),
        refuses=(NetlinkFormatError,),
        seeds=tuple(bytes(encode_creation(each, defaultdict(int))[HEADER.size :]) for each in flows),
        input_bytes_max=512,
        covers=(name_of(decode_flow),),
    )
