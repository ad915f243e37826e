"""Packet kinds and message numbers: see docs/internals/protocol.md and protocol-messages.md."""

from enum import IntEnum


class Unsealed(IntEnum):
    """The unencrypted packets of first contact, in packet version 1."""

    INTRODUCTION = 5
    ANSWER = 6
    STRANGER = 7
    TRUST_LIST = 8


class Message(IntEnum):
    """The message types that an observer handles or sends."""

    GOSSIP = 1
    PUT_RECORDS = 2
    ACKNOWLEDGE_RECORDS = 3
    DROP_RECORDS = 4
    UPDATE_COUNTERS = 5
    CLAIM = 6
    ANSWER_CLAIMS = 7
    END_CLAIMS = 8
    ANNOUNCE_OWNERSHIP = 9
    ACKNOWLEDGE_OWNERSHIP = 10
    RECALL_RECORDS = 11
    RETURN_RECORDS = 12
    RELEASE_RECORDS = 13
    ACKNOWLEDGE_DROPS = 14
    AMEND_RECORDS = 15
    ACKNOWLEDGE_COUNTERS = 16
    OFFER_CLIENTS = 30
    ANSWER_OFFERS = 31
    OFFER_TRUST = 40
    PASS_TRUST = 41
    PASS_IDENTITIES = 42
    TELL_VERDICTS = 60
    ACKNOWLEDGE_VERDICTS = 61
    CLAIM_GROUP = 102
    ANSWER_GROUP_CLAIM = 103


class Part(IntEnum):
    """The message types within a gossip packet."""

    PING = 1
    ACK = 2
    PING_REQUEST = 3
    INDIRECT_ACK = 4
    NACK = 5
    HEARD = 6
    STATE_REQUEST = 7
    STATE_REPLY = 8
    STREAM_PING = 9
    DIGEST_REQUEST = 10
    DIGEST_REPLY = 11
    FETCH = 12
    STREAM_ACK = 13


class State(IntEnum):
    """The state of a member."""

    ALIVE = 0
    SUSPECT = 1
    FAILED = 2
    LEFT = 3

    @classmethod
    def word(cls, state: int) -> str:
        return cls(state).name.lower()
