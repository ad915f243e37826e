"""Chooses and starts the repair for a symptom. None of them deletes the IKE_SA.

A rekey comes first where it can help, because it costs no sequence numbers. A reinstallation replaces all
that the kernel and the IKE daemon have of the client, and needs no cooperation from it.
"""

from msgspec.structs import replace

from gossipsa.core.failover.keys.kept_keys import KeptKeys
from gossipsa.core.failover.message_ids.used_message_ids import UsedMessageIds
from gossipsa.core.failover.repair.symptoms import Evidence, Symptom
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.rekeying import Need, Rekeying
from gossipsa.core.failover.takeover.late_rekeys import NAT_CONDITIONS
from gossipsa.core.failover.takeover.reinstallations import Reinstallations
from gossipsa.core.model.inputs import EspSample
from gossipsa.identifiers import Endpoint
from gossipsa.ikev2.nat_detection import NatCondition, is_encapsulated
from gossipsa.ikev2.rekey_support import refuses_child_rekeys
from gossipsa.ipsec.security_association import ClientState

_NAT_ANY = 0b0001
"""In `IkeSa.conditions`: charon's summary of `NatCondition`."""


class Repairs(FailoverComponent):
    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        reinstallations: Reinstallations,
        ids: UsedMessageIds,
        keys: KeptKeys,
    ) -> None:
        super().__init__(shared)
        self._reinstallations, self._ids, self._keys = reinstallations, ids, keys
        self._rekeying = Rekeying(shared)

    def start(self, context: ClientContext, evidence: Evidence, *, is_first: bool, now_ns: int) -> str:
        """Return what was started, or "" if nothing safe can be done now."""
        symptom, state = evidence.symptom, _corrected(context.record.state, evidence)
        if symptom in (Symptom.FILTERED, Symptom.REFUSED, Symptom.DELETED, Symptom.SET_BACK):
            return ""
        can_rekey = not refuses_child_rekeys(state.ike_sa)
        can_reinstall = self._keys.has_numbers_to_spare(context.record)
        if symptom is Symptom.BELOW_WINDOW:
            # Moving a replay window back could admit replays.
            return self._rekey(context, evidence, now_ns) if can_rekey else ""
        rekey_helps = symptom in (Symptom.DROPPED, Symptom.DIFFERS) and state.ike_sa == context.ike_sa
        if can_rekey and rekey_helps and (is_first or not can_reinstall):
            return self._rekey(context, evidence, now_ns)
        if not can_reinstall or self._reinstallations.why_not_reinstall(context):
            return ""
        if symptom is Symptom.NO_CHILD_SA and evidence.child is not None:
            self._reinstallations.recreate(context, (evidence.child,), now_ns)
            return "a new CHILD_SA"
        if state.ike_sa.remote != context.ike_sa.remote:
            context.note_heard_at(state.ike_sa.remote)
        self._reinstallations.reinstall(context, state, now_ns, request=evidence.request)
        return "a reinstallation"

    def search(self, context: ClientContext, expected: int, now_ns: int) -> None:
        self._ids.search(context, expected, now_ns=now_ns)

    def _rekey(self, context: ClientContext, evidence: Evidence, now_ns: int) -> str:
        children = (evidence.child,) if evidence.child else context.record.state.children
        spis = (child.outbound_spi for child in children)
        return "" if self._rekeying.children(context, spis, Need.EXTRA, now_ns=now_ns) else "a rekey"


def _corrected(state: ClientState, evidence: Evidence) -> ClientState:
    """Return the state that the client has, as far as the evidence shows it."""
    state = replace(state, uncarried=())
    if evidence.request:
        initiator = state.ike_sa.message_id_initiator
        return state.with_message_ids(initiator=initiator, responder=evidence.message_id)
    if evidence.sample is not None and evidence.sample.is_in_udp != is_encapsulated(state.ike_sa):
        return _on_path_of(evidence.sample, state)
    return state


def _on_path_of(sample: EspSample, state: ClientState) -> ClientState:
    local, remote, nat = sample.destination, sample.source, _NAT_ANY | NatCondition.CLIENT_BEHIND_NAT.value
    if not sample.is_in_udp:
        local = state.ike_sa.local
        remote, nat = Endpoint(sample.source.address, local.port), 0
    ike_sas = (
        replace(each, local=local, remote=remote, conditions=each.conditions & ~NAT_CONDITIONS | nat)
        for each in state.ike_sas
    )
    return replace(state, ike_sas=tuple(ike_sas))
