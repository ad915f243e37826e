"""Takeover settings for synthetic clients that answer a redirect with nothing but its cookie."""

from gossipsa.core.model.settings import TakeoverSettings


class CookieOnlySettings(TakeoverSettings, frozen=True):
    """An echoed cookie confirms a redirect.

    A real client that sends no NAT detection payloads has not moved. So this is only for the in-memory
    kernel.
    """

    _cookie_confirms_redirect = True
