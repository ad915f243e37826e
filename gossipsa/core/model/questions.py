"""Messages between drivers: operators' queries, and the requests of the daemon's features.

The core encrypts and relays them, and reads neither topic, number nor body. Answers never contain keys.
"""

from typing import Annotated

from msgspec import Meta

from gossipsa.identifiers import U64, Secret
from gossipsa.wire.codec import Value
from gossipsa.wire.relayed import TaggedMessage

ANSWER_BYTES_MAX = 512 << 10
"""Half of the maximum frame size."""
_NO_BODY = Secret()


class AskGateway(Value, frozen=True, tag=80):
    """Forwards an operator's query to another gateway. An unknown topic gets a response that says so."""

    number: U64
    """Identifies the query. The response repeats it."""
    topic: Annotated[str, Meta(max_length=32)]
    """`status`, `explain`, `rehearse`, `events`, `doctor`, `unserved`, `takeovers`, `sessions`, `give-back`
    or `networks`. A question about `networks` has the number 2^64 - 1 and is answered again after each
    change, with `{"home": name, "networks": [prefix, ...]}`. The topic `stopping` is a notice that the
    sender's IKE daemon is about to stop. It has the number 0, and needs no response. The same goes for
    `pass-address`, by which a standby asks the holder to move the service address in `subject` to it.
    `inventory` asks for a description of charon's configuration, as in `daemon/features/drift/task.py`, and
    `leases` for the receiver's share of a pool, as in `daemon/features/leases/exchange.py`.
    `faults` is a notice that the sender's answers to `doctor` or `status` have changed.
    `steering` is a notice with digests of the sender's SPIs, as in `daemon/features/steering/task.py`, and
    `public-address` one with its setting, as in `daemon/features/steering/votes.py`."""
    subject: Annotated[str, Meta(max_length=512)] = ""
    """For `explain` and `sessions`: a client's name or address. For `rehearse`: a gateway's name.
    For `give-back`: a client ID
    in hexadecimal. For `networks`: the name of a home gateway. For `stopping`: `moving` or `waiting`
    during the drain, then `restarting` or `stopped`. For `leases`: a pool's range, or `removed` in a notice
    that the sender leaves the mesh for good. For `history`: the sender's instance ID in hexadecimal, if
    the notice reports its number of clients."""
    since: U64 = 0
    """For `events`: the number of the last event that the sender already has. For `doctor`: how many seconds
    old the examination may be; 0 for a new one. For `leases`: 1 if the sender is waiting for addresses.
    For `history` with a subject: how many clients the sender serves."""
    body: Secret = _NO_BODY
    """For the topic `verify`, whose numbers start at 2^63: a request of a failover drill, which may contain
    the key of a synthetic client. It and its answer are MessagePack, as in
    `daemon/features/drills/messages.py`. For `history`, a notice with the number 0: accounts of failovers as
    JSON lines, as in `daemon/features/history/entries.py`. For `session-log`, whose numbers start at
    6 * 2^56: a question about the session log. It and its answer are MessagePack, as in
    `daemon/features/sessions/messages.py`."""


class AnswerGateway(Value, frozen=True, tag=81):
    """Response to `AskGateway`."""

    number: U64
    answer: Annotated[bytes, Meta(max_length=ANSWER_BYTES_MAX)]
    """A JSON object, with the fields that docs/reference/json.md describes."""


Question = AskGateway | AnswerGateway | TaggedMessage
