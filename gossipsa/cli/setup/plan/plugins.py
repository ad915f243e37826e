"""Finds out what keeps charon from loading a plugin at its next start. No IO."""

from collections.abc import Iterator

from gossipsa.backends.strongswan.files.configuration_file import is_enabled
from gossipsa.cli.setup.plan.survey import HostSurvey

_DEBIAN_PACKAGES = {
    "ha": "libcharon-extra-plugins",
    "vici": "strongswan-swanctl",
    "attr": "libstrongswan",
}
_PURPOSES = {
    "ha": "gossipsa gets the clients' SAs from it",
    "vici": "gossipsa queries charon through it",
    "attr": "it sends DNS servers and other attributes to clients",
}


def is_modular(survey: HostSurvey) -> bool:
    """True if each plugin's own `load` setting decides whether charon loads it."""
    return is_enabled(survey.settings.get("charon.load_modular"), default=False)


def is_switched_on(survey: HostSurvey, plugin: str) -> bool:
    """True if the plugin's own `load` setting is `yes` or a priority."""
    value = survey.settings.get(f"charon.plugins.{plugin}.load", "")
    return is_enabled(value, default=value.isdecimal() and int(value) > 0)


def plugin_steps(survey: HostSurvey, plugin: str) -> Iterator[str]:
    """What only the operator can do so that charon loads the plugin."""
    is_loaded = survey.charon is not None and plugin in survey.charon.plugins
    if not is_loaded and survey.installed_plugins is not None and plugin not in survey.installed_plugins:
        yield (
            f"Install charon's {plugin} plugin (Debian: apt install {_DEBIAN_PACKAGES[plugin]}): "
            f"{_PURPOSES[plugin]}. apt may upgrade charon with it. Put SYSTEMD_OFFLINE=1 before `apt` to "
            "prevent a restart, which would disconnect the clients."
        )
    listed = survey.settings.get("charon.load", "").replace("!", "").split()
    if listed and plugin not in listed and not is_modular(survey):
        yield (
            f"Add `{plugin}` to the list `load =` in {survey.files.origins['charon.load']}. charon loads "
            f"only the plugins in that list, and needs this one: {_PURPOSES[plugin]}."
        )
