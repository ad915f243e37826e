"""Plain words for the protocol terms in events' details.

They are replaced where an event is shown to people. JSON output keeps them.
"""

import re

_TERMS = {
    "ike-daemon-started": {r"^anew$": "newly started", r"^resumed$": "it was already running"},
    "replicas-chosen": {
        r"^replicas changed for \d+ shards?; now: $": "none",
        r"^replicas changed .*?; now: ": "",
    },
    "welcome-unexpected": {r"\bunexpected welcome\b": "no handshake is in progress"},
    "message-refused": {
        r"\bstranger\b": "the sender has not presented its mesh identity yet",
        r"(?<!\()\bhello": "handshake request",
        r"(?<!\()\bwelcome": "handshake response",
    },
}


def detail_in_words(event: str, detail: str) -> str:
    """The detail of an event, for the text log, the commands and the web page."""
    for term, words in _TERMS.get(event, {}).items():
        detail = re.sub(term, words, detail)
    return detail
