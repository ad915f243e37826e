"""Knows the scope of each CHILD_SA on this host: from the configuration, until the kernel has its SAs."""

from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from typing import NamedTuple, Protocol, runtime_checkable

from gossipsa.backends.child_policies import ChildPolicies, ChildPolicy
from gossipsa.backends.kernel.backend import SaId
from gossipsa.backends.kernel.buffers import ChildSettings
from gossipsa.backends.kernel.prefix import Prefix
from gossipsa.backends.kernel.scope import PLAIN, Scope
from gossipsa.backends.reconciler.client_parts import outbound_id, traffic_pairs
from gossipsa.backends.reconciler.traffic import Traffic
from gossipsa.ipsec.security_association import ChildSa, ClientState

_LEARNED_MAX = 65_536


@runtime_checkable
class ScopedKernel(Protocol):
    """A kernel that has marks and tunnel interfaces. Each method raises KernelError."""

    async def scopes_of(self, ids: Sequence[SaId]) -> Mapping[SaId, Scope]:
        """Return the scopes of those of the SAs that exist."""

    async def scoped_blocks(self) -> Iterable[tuple[Prefix, Prefix | None, Scope]]:
        """Return the blocks that `Kernel.blocked_traffic` leaves out."""

    async def unusable_interfaces(self, scopes: Collection[Scope]) -> Mapping[Scope, str]:
        """Return those of the scopes whose interface is missing or down, with a description."""


@runtime_checkable
class ConfiguredIkeDaemon(Protocol):
    """An IKE daemon that has configuration files."""

    async def child_policies(self) -> ChildPolicies:
        """Return what the files say of the children now."""


class ScopeSources(NamedTuple):
    kernel: ScopedKernel
    read_policies: Callable[[], Awaitable[ChildPolicies]]


def scope_sources(kernel: object, ike: object) -> ScopeSources | None:
    """Return None unless the kernel has scopes, and the IKE daemon has configuration files."""
    if isinstance(kernel, ScopedKernel) and isinstance(ike, ConfiguredIkeDaemon):
        return ScopeSources(kernel, ike.child_policies)
    return None


class Scopes:
    """Without sources, no child counts as configured.

    Attributes:
        unusable: see `ScopedKernel.unusable_interfaces`. It omits the children that have a script.
    """

    def __init__(self, sources: ScopeSources | None) -> None:
        self.sources = sources
        self.policies: ChildPolicies = {}
        self.unusable: Mapping[Scope, str] = {}
        self._learned: dict[SaId, Scope] = {}
        """The outbound SAs whose scope is not the configured one: `%unique`, or an edit is not loaded."""

    async def refresh(self) -> None:
        """Look at the configuration and the interfaces again. Raises KernelError."""
        if self.sources is not None:
            policies = await self.sources.read_policies()
            fixed = {each.scope for each in policies.values() if not each.has_script} - {PLAIN}
            self.unusable = await self.sources.kernel.unusable_interfaces(fixed) if fixed else {}
            self.policies = policies

    def traffic(self, state: ClientState) -> tuple[Traffic, ...]:
        """Return the distinct traffic of a client's CHILD_SAs. Its virtual IPs are always covered."""
        groups: dict[tuple[Scope, ChildPolicy | None], list[ChildSa]] = {}
        for child in state.children:
            policy = self._policy(state, child)
            learned = self._learned.get(outbound_id(state, child)) if self._learned else None
            groups.setdefault((learned or (policy.scope if policy else PLAIN), policy), []).append(child)
        if len(groups) <= 1:
            scope, policy = next(iter(groups), (PLAIN, None))
            return tuple([Traffic(remote, local, scope, policy) for remote, local in traffic_pairs(state)])
        whole = set(traffic_pairs(state))
        return tuple(
            dict.fromkeys(
                Traffic(*pair, scope, policy)
                for (scope, policy), children in groups.items()
                for pair in traffic_pairs(ClientState(ike_sas=state.ike_sas, children=tuple(children)))
                if pair in whole
            )
        )

    def scoped_sas(self, state: ClientState) -> dict[SaId, Scope]:
        """Return the outbound SAs for which a mark or an interface ID is configured."""
        return {
            outbound_id(state, child): policy.scope
            for child in state.children
            if (policy := self._policy(state, child)) is not None and policy.scope != PLAIN
        }

    def policies_of(self, state: ClientState) -> tuple[ChildPolicy | None, ...]:
        return tuple([self._policy(state, child) for child in state.children])

    def settings_of(self, state: ClientState) -> tuple[ChildSettings | None, ...]:
        return tuple([each.settings if each else None for each in self.policies_of(state)])

    def has_scripted_interface(self, state: ClientState) -> bool:
        return any(each and each.has_script and each.scope != PLAIN for each in self.policies_of(state))

    async def learn(self, states: Iterable[ClientState]) -> set[SaId]:
        """Read the scopes of `scoped_sas`, and return those that the kernel lacks. Raises KernelError."""
        configured = {sa_id: scope for state in states for sa_id, scope in self.scoped_sas(state).items()}
        if not configured or self.sources is None:
            return set()
        found = await self.sources.kernel.scopes_of(tuple(configured))
        for sa_id, scope in configured.items():
            self._learned.pop(sa_id, None)
            if found.get(sa_id, scope) != scope:
                self._learned[sa_id] = found[sa_id]
        while len(self._learned) > _LEARNED_MAX:
            del self._learned[next(iter(self._learned))]
        return configured.keys() - found.keys()

    def forget(self, state: ClientState) -> None:
        """Forget what was learned about a client whose SAs and policies are gone."""
        for child in state.children if self._learned else ():
            self._learned.pop(outbound_id(state, child), None)

    async def inherited_blocks(self) -> set[Traffic]:
        """Return the blocks with a scope that are in the kernel. Raises KernelError."""
        blocks = await self.sources.kernel.scoped_blocks() if self.sources else ()
        return {Traffic(*each) for each in blocks}

    def _policy(self, state: ClientState, child: ChildSa) -> ChildPolicy | None:
        return self.policies.get((state.ike_sa.connection, child.name)) or self.policies.get(("", child.name))
