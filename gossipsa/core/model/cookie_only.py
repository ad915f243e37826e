"""Takeover settings for synthetic clients that answer a redirect with nothing but its cookie."""

from gossipsa.core.model.settings import TakeoverSettings


class CookieOnlySettings(TakeoverSettings, frozen=True):
    """An echoed cookie confirms a redirect, as in version 0.1.0, whose demo and simulator rely on that.

    A real client that sends no NAT detection payloads has not moved. So this is only for the in-memory
    kernel, and for drivers of that version.
    """

    _cookie_confirms_redirect = True
