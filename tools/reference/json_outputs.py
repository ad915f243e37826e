"""What each command prints with `--json`.

Most commands print a struct of the product. The structs here describe the outputs that commands assemble as
dictionaries. tests/reference compares all of them with the output of real commands.
"""

from typing import Any, NamedTuple

import msgspec

from gossipsa.agent.report import ClientReport
from gossipsa.cli.authority.trust import TrustListEffect
from gossipsa.cli.inspect.checking import Checked
from gossipsa.cli.inspect.found_client import FoundClient
from gossipsa.cli.inspect.status import StatusReport
from gossipsa.cli.operate.draining import Progress
from gossipsa.cli.operate.real_rehearsal import RealRehearsal
from gossipsa.daemon.admin.session_list import SessionList
from gossipsa.daemon.admin.sessions import Disconnection
from gossipsa.daemon.doctor.mesh_diagnosis import Diagnosis
from gossipsa.daemon.features.history.entries import FailoverHistory
from gossipsa.status import AddressStatus, ClientStatus, Happening, Rehearsal, StopCost, Verification


class WithTime(msgspec.Struct):
    """The field that `events` prints instead of `ago_s`."""

    time: float
    """When the event happened, in Unix seconds by the clock of the host that ran the command."""


class MemberRow(msgspec.Struct):
    """One gateway in the output of `members`."""

    name: str
    """The gateway's name."""
    state: str
    """`alive`, `suspect`, `failed` (declared dead) or `left` (its daemon was stopped)."""
    remarks: list[str]
    """Notes such as `this one`, `draining`, `flapping` and `older release`. `no datagrams to it` and `no
    datagrams from it` mean that UDP is blocked, and `no stream` that TCP is blocked."""
    address: str | None
    """The address and port of its mesh port; None if unknown."""
    round_trip_ms: float | None
    """The measured or estimated round-trip time; None if unknown, and for the gateway that was asked."""
    version: str | None
    """Its version of gossipsa; None if unknown."""
    clients: int | None
    """How many clients it serves; None if it did not answer."""
    site: str
    """The site in its mesh identity."""
    zone: str
    """The failure zone in its mesh identity."""
    boot: str
    """Its instance ID, which changes each time its daemon starts."""


class MemberList(msgspec.Struct):
    """The output of `members`."""

    gateway: str
    """The gateway that was asked."""
    mesh: str
    """The name of the mesh."""
    members: list[MemberRow]
    """All gateways, including the one that was asked, sorted by name."""


class ClientList(msgspec.Struct):
    """The output of `clients`."""

    gateway: str
    """The gateway that was asked."""
    clients: list[ClientStatus]
    """The clients that match the command's options."""


class Explanation(msgspec.Struct):
    """The output of `explain`."""

    clients: list[FoundClient]
    """The matching clients that a gateway has in memory."""
    log: SessionList
    """The latest matching sessions. If there is neither a client nor a session, the exit status is 1."""
    asked: list[str]
    """The gateways that answered."""
    silent: list[str]
    """Live gateways that did not answer in time, refused, or gave an invalid answer."""
    older: list[str]
    """Always empty."""


class Sample(msgspec.Struct):
    """One value of a metric."""

    name: str
    """The metric's name."""
    kind: str
    """`gauge` or `counter`."""
    help: str
    """The metric's description."""
    labels: dict[str, str]
    """The label values, by label name."""
    value: float | None
    """The value; None if it is infinite or not a number."""


class SampleList(msgspec.Struct):
    """The output of `metrics`."""

    metrics: list[Sample]
    """One entry for each metric and label value."""


class Renewal(msgspec.Struct):
    """The output of `renew`."""

    gateway: str
    """The gateway that distributes the renewed mesh identities."""
    identities: int
    """How many identities it was given."""
    away: list[str]
    """The gateways with a renewed identity that are down. They receive it when they return."""
    older: list[str]
    """The gateways with a renewed identity whose version is too old to receive it through the mesh."""


class RevokedName(msgspec.Struct):
    """A gateway name that was revoked."""

    name: str
    """The gateway's name."""
    until: int
    """Identities for this name that were issued up to this time are revoked. In Unix seconds."""


class IssuedIdentity(msgspec.Struct):
    """A mesh identity that the authority has issued."""

    name: str
    """The gateway's name."""
    serial: str
    """The serial number, in hexadecimal."""
    ends: int
    """When the identity expires, in Unix seconds."""
    refusal: str
    """Why the identity is not valid; empty if it is."""


class RecordedEnrolmentKey(msgspec.Struct):
    """The limits of an enrolment key."""

    serial: str
    """Its serial number in hexadecimal, which the identities that it signs share."""
    names: list[str]
    """The patterns of the gateway names that it allows."""
    max_gateways: int
    """How many gateways it can enrol."""
    ends: int
    """When it expires, in Unix seconds."""
    state: str
    """`valid`, `expired`, `revoked`, `closed` by the revocation of a gateway, or `retired` if its authority
    was retired."""


class AuthorityState(msgspec.Struct):
    """The output of `authority show`."""

    mesh: str
    """The name of the mesh."""
    version: int
    """The version of the trust list."""
    authorities: list[str]
    """The public keys of the trusted authorities."""
    upgrade_ended: bool
    """True if the mesh refuses the weaker handshake of version 0.1.0."""
    revoked_serials: list[str]
    """The serial numbers of revoked identities, in hexadecimal."""
    revoked_names: list[RevokedName]
    """The revoked gateway names."""
    issued: list[IssuedIdentity]
    """The identities that are recorded beside the trust list."""
    enrolment_keys: list[RecordedEnrolmentKey]
    """The enrolment keys that were created here."""


class Output(NamedTuple):
    """The JSON output of one command."""

    text: str
    shape: Any
    """A struct, or a list of structs."""
    extra: type[msgspec.Struct] | None = None
    """Has the fields that the command adds to `shape`."""
    without: tuple[str, ...] = ()
    """The fields of `shape` that the command leaves out."""


_OBJECT = "Prints one object."
OUTPUTS = {
    "status": Output(_OBJECT, StatusReport),
    "status --safe-to-stop": Output(_OBJECT, StopCost),
    "history": Output(_OBJECT, FailoverHistory),
    "sessions": Output(_OBJECT, SessionList),
    "doctor": Output(_OBJECT, Diagnosis),
    "members": Output(_OBJECT, MemberList),
    "clients": Output(_OBJECT, ClientList),
    "explain": Output(_OBJECT, Explanation),
    "events": Output("Prints one object per line, oldest first.", Happening, WithTime, ("ago_s",)),
    "metrics": Output(_OBJECT, SampleList),
    "addresses": Output("Prints a list, which is empty without service addresses.", list[AddressStatus]),
    "rehearse": Output(_OBJECT, Rehearsal),
    "rehearse --for-real": Output(_OBJECT, RealRehearsal),
    "disconnect": Output(_OBJECT, Disconnection),
    "verify": Output(_OBJECT, Verification),
    "drain": Output(
        "Prints one object on one line. With `--wait`, another line follows whenever `clients` changes. "
        "With `--for-stop`, each line is a [stop progress](#stop-progress) instead.",
        Progress,
    ),
    "undrain": Output("Prints one object on one line.", Progress),
    "check": Output(_OBJECT, Checked),
    "trust": Output(_OBJECT, TrustListEffect),
    "renew": Output(_OBJECT, Renewal),
    "authority show": Output(_OBJECT, AuthorityState),
    "client status": Output(_OBJECT, ClientReport, without=("written_s",)),
}
"""By command."""
