"""Imports CHILD_SAs whose if_id is set on their connection.

charon's ha plugin ignores that if_id, and would install policies for all traffic of the host. So for the time
of the import, charon gets a stand-in: a connection that matches no peer, whose children are copies with the
if_id. The IKE_SA uses it only while its CHILD_SAs are added. Those keep the copies for their rekeys.

Source: strongSwan, src/libcharon/plugins/ha/ha_dispatcher.c, process_child_add().
"""

from collections.abc import AsyncIterator, Iterable, Mapping
from contextlib import asynccontextmanager, suppress

from msgspec.structs import replace

from gossipsa.backends.strongswan.errors import CharonRefusedError
from gossipsa.backends.strongswan.files.charon_configuration import split_list
from gossipsa.backends.strongswan.files.configured_children import ConfiguredChildren
from gossipsa.backends.strongswan.vici.vici import ViciCommands
from gossipsa.backends.strongswan.vici.vici_codec import ViciArguments, ViciEncodeError
from gossipsa.errors import IkeDaemonError
from gossipsa.ipsec.security_association import ClientState, Uncarried

PREFIX = "gossipsa-import-"
CONNECTION_IF_ID = Uncarried(
    inbound_spi=0, what="the connection sets an if_id; set it on the connection's children instead"
)
"""Stays in the client's record, so that a standby that cannot carry it refuses the client."""
_LISTS = ("esp_proposals", "ah_proposals", "local_ts", "remote_ts")
_NO_PEER = {"version": "2", "local_addrs": ("127.0.0.1",), "remote_addrs": ("127.0.0.1",)}

type StandIns = Mapping[tuple[str, str], str]
"""The name of each stand-in, by the names of connection and child."""


def as_importable(state: ClientState, configured: ConfiguredChildren) -> ClientState:
    """Return the client with `CONNECTION_IF_ID` only if the files do not give the if_id of each CHILD_SA.

    Discrepancies are left out: the owner reports them, and a takeover saves what it can.
    """
    if state.discrepancy:
        state = replace(state, uncarried=tuple(part for part in state.uncarried if not part.is_discrepancy))
    if not state.uncarried and not configured.inheriting:
        return state
    others = tuple(part for part in state.uncarried if part != CONNECTION_IF_ID)
    for names in _children(state):
        policy = configured.policies.get(names)
        if policy is not None and names in configured.inheriting:
            # The CHILD_SAs must share the IKE_SA's unique value, which changes with its connection.
            is_known = not policy.scope.is_unique
        else:
            is_known = others == state.uncarried or bool(policy and policy.scope.interface_id)
        if not is_known:
            return replace(state, uncarried=(*others, CONNECTION_IF_ID))
    return replace(state, uncarried=others)


@asynccontextmanager
async def stand_ins(
    commands: ViciCommands, states: Iterable[ClientState], configured: ConfiguredChildren
) -> AsyncIterator[StandIns]:
    """Load the stand-ins that these clients need. Raises CharonUnavailableError.

    One that an interruption leaves behind is harmless, and goes with the next `swanctl --load-all`.
    """
    inheriting = configured.inheriting
    needed = {each: PREFIX + each[0] for state in states for each in _children(state) if each in inheriting}
    connections: dict[str, dict[str, ViciArguments]] = {}
    for names, stand_in in needed.items():
        connections.setdefault(stand_in, {})[names[1]] = {
            key: split_list(value) if key in _LISTS else value
            for key, value in inheriting[names].items()
            if key != "start_action"
        }
    for stand_in, children in connections.items():
        # Without its stand-in, charon discards the client's import and logs the reason.
        with suppress(CharonRefusedError, ViciEncodeError):
            await commands.request("load-conn", {stand_in: {**_NO_PEER, "children": children}})
    yield needed
    with suppress(IkeDaemonError):
        for stand_in in connections:
            await commands.request("unload-conn", {"name": stand_in})


def _children(state: ClientState) -> list[tuple[str, str]]:
    return [(state.ike_sa.connection, child.name) for child in state.children]
