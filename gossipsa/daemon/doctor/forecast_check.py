"""Checks for charon's `forecast` plugin, which Debian installs and enables together with `ha`. No IO."""

from collections.abc import Collection, Iterator

from gossipsa.backends.strongswan.files.charon_configuration import CharonConfiguration
from gossipsa.findings import Check, Finding, named, warning


def check_forecast(files: CharonConfiguration, plugins: Collection[str]) -> Iterator[Finding]:
    """Warn of marked site tunnels. With the plugin's mark, packets from a VTI fail the policy check."""
    marked = {
        name
        for name, connection in files.connections.items()
        for child, about in connection.children.items()
        if any("/" in each for each in about.remote_selectors)
        if files.swanctl.values.get(("connections", name, "children", child, "mark_out"))
        or (connection.conn and connection.conn.settings.keys() & {"mark", "mark_out"})
    }
    if marked and "forecast" in plugins:
        yield warning(
            Check.CONNECTIONS,
            f"{named(sorted(marked))}: charon's forecast plugin marks the incoming packets, which "
            "breaks VTIs",
            "set charon.plugins.forecast.load = no, and restart charon",
        )
