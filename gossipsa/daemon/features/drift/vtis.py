"""Learns from the other gateways which children need a VTI.

A gateway cannot tell that from its own files, because a firewall can set a child's mark too. Once it knows,
it refuses the child's tunnels while it lacks the VTI, as it does for an XFRM interface.
"""

from collections.abc import Iterator, Mapping

from gossipsa.backends.kernel.scope import Scope
from gossipsa.backends.kernel.xfrm.kernel import XfrmKernel
from gossipsa.backends.strongswan.adapter import Charon
from gossipsa.daemon.doctor.site_checks import missing_vti
from gossipsa.daemon.features.drift.inventory import CONNECTION, Inventory, encodable
from gossipsa.daemon.features.task import Daemon
from gossipsa.errors import KernelError
from gossipsa.findings import Finding
from gossipsa.identifiers import GatewayName

Child = tuple[str, str]


class Vtis:
    """Which children have a VTI, here and elsewhere."""

    def __init__(self, daemon: Daemon) -> None:
        self._daemon = daemon
        self._marks: dict[Child, Scope] = {}
        self._own: tuple[Child, ...] = ()
        self._elsewhere: dict[str, tuple[Child, ...]] = {}
        """It outlasts a gateway's failure, which is when its tunnels arrive."""
        self._lacking: list[Child] = []

    async def look(self) -> tuple[Child, ...]:
        """Return this gateway's `Inventory.vtis`."""
        kernel, charon = self._daemon.kernel, self._daemon.ike
        if isinstance(kernel, XfrmKernel) and isinstance(charon, Charon):
            # A script may create the interface at any time.
            marks = {
                (encodable(connection), encodable(child)): scope
                for (connection, child), each in (await charon.child_policies()).items()
                if (scope := each.scope).mark
                and not (scope.is_unique or scope.interface_id or each.has_script)
            }
            try:
                keys = await kernel.vti_keys() if marks else ()
            except KernelError:
                return self._own
            self._marks = marks
            self._own = tuple(
                child for child, scope in marks.items() if any(key & scope.mask == scope.mark for key in keys)
            )
        return self._own

    def follow(self, listed: Mapping[str, tuple[Child, ...]]) -> None:
        """Take `Inventory.vtis` of the gateways that have just answered."""
        kernel, inspection = self._daemon.kernel, self._daemon.inspection
        self._elsewhere = {
            name: children
            for name, children in {**self._elsewhere, **listed}.items()
            if name != inspection.name and not inspection.has_left(GatewayName(name))
        }
        configuration = self._daemon.configuration()
        ignores = Inventory(ignore=configuration.drift_ignore).ignores
        needed = self._marks.keys() & set().union(*self._elsewhere.values())
        needed = {each for each in needed if not ignores(CONNECTION, each[0] or each[1], "vti")}
        self._lacking = sorted(needed.difference(self._own))
        if isinstance(kernel, XfrmKernel):
            # A program may create the VTI as the address arrives, and a refusal would then cost the session.
            is_scripted = bool(configuration.notify) or configuration.address_backend.by == "command"
            kernel.marks_with_vti = () if is_scripted else {self._marks[each] for each in needed}

    def findings(self) -> Iterator[Finding]:
        if self._lacking:
            yield missing_vti([f"{connection or child}/{child}" for connection, child in self._lacking])
