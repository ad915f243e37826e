from __future__ import annotations

from gossipsa.core.model.effects import DeleteFlows, NoteClientNetworks, RecheckLinks, WriteFlows
from gossipsa.daemon import _effect_dispatch


class EffectDispatch(_effect_dispatch.EffectDispatch):
    """The single entry point for performing effects, with a parameter for each feature."""

    def __init__(
        self,
        *,
        mesh,
        streams,
        single_frames,
        prober,
        ike_messages,
        installer,
        counters,
        state,
        report,
        hold_address=None,
        hear_gateway=lambda *_: None,
        note_networks=lambda *_: None,
        change_flows=lambda *_: None,
        recheck_links=lambda *_: None,
        hear_owned=lambda *_: None,
    ) -> None:
        super().__init__(
            mesh=mesh,
            streams=streams,
            single_frames=single_frames,
            prober=prober,
            ike_messages=ike_messages,
            installer=installer,
            counters=counters,
            state=state,
            report=report,
            hold_address=hold_address,
            hear_gateway=hear_gateway,
            hear_owned=hear_owned,
            handlers={
                NoteClientNetworks: [note_networks],
                WriteFlows: [change_flows],
                DeleteFlows: [change_flows],
                RecheckLinks: [lambda _: recheck_links()],
            },
        )
