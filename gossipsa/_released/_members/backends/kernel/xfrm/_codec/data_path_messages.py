from __future__ import annotations

from gossipsa.backends.kernel.xfrm._codec.data_path_messages import Policy, SaShape
from gossipsa.backends.kernel.xfrm._codec.messages import encode, interface_attributes
from gossipsa.backends.kernel.xfrm._codec.uapi import SELECTOR, Direction, UserPolicyId, XfrmMessageType


def encode_policy_request(
    kind: XfrmMessageType, policy: Policy, outbound: SaShape, inbound: SaShape
) -> bytearray:
    """Encode a GETPOLICY or DELPOLICY."""
    body = UserPolicyId(selector=SELECTOR.pack(*policy.selector), direction=policy.direction)
    return encode(
        kind,
        body,
        interface_attributes((outbound if policy.direction == Direction.OUT else inbound).interface_id),
    )
