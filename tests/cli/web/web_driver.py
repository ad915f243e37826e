"""As much of WebDriver as a test needs: a real Chromium, by Debian's chromium-driver."""

import json
import os
import re
import subprocess
import time
from base64 import b64decode
from collections.abc import Iterator
from contextlib import contextmanager
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

_ARGUMENTS = (
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
)
_KEYS = {"Tab": "\ue004", "Enter": "\ue007", "Home": "\ue011", "Right": "\ue014", "Down": "\ue015"}


class Browser:
    """One window."""

    def __init__(self, port: int) -> None:
        self._port = port
        arguments = [*_ARGUMENTS, *(["--no-sandbox"] if os.geteuid() == 0 else [])]
        options = {"goog:chromeOptions": {"args": arguments}}
        session = self._ask("POST", "/session", {"capabilities": {"alwaysMatch": options}})
        self._session = f"/session/{session['sessionId']}"

    def open(self, address: str, *, width: int, height: int) -> None:
        self.resize(width=width, height=height)
        self._ask("POST", f"{self._session}/url", {"url": address})

    def resize(self, *, width: int, height: int) -> None:
        self._ask("POST", f"{self._session}/window/rect", {"width": width, "height": height})

    def run(self, script: str, *arguments: object) -> Any:
        """Runs a function body in the page, and returns what that returns."""
        return self._ask("POST", f"{self._session}/execute/sync", {"script": script, "args": arguments})

    def type(self, *keys: str) -> None:
        """Into whatever has the focus: names of keys, or text."""
        strokes = [key for each in keys for key in ([_KEYS[each]] if each in _KEYS else each)]
        actions = [{"type": kind, "value": key} for key in strokes for kind in ("keyDown", "keyUp")]
        source = {"type": "key", "id": "keyboard", "actions": actions}
        self._ask("POST", f"{self._session}/actions", {"actions": [source]})

    def double_click(self, selector: str) -> None:
        element = self.run("return document.querySelector(arguments[0])", selector)
        self.run("arguments[0].scrollIntoView({block: 'center'})", element)
        click = [{"type": kind, "button": 0} for kind in ("pointerDown", "pointerUp")]
        actions = [{"type": "pointerMove", "origin": element, "x": 0, "y": 0}, *click, *click]
        self._ask(
            "POST",
            f"{self._session}/actions",
            {"actions": [{"type": "pointer", "id": "mouse", "actions": actions}]},
        )

    def hide(self) -> None:
        self._ask("POST", f"{self._session}/window/minimize", {})

    def until(self, condition: str, *arguments: object) -> Any:
        """Waits for an expression to be true, and returns it."""
        deadline = time.monotonic() + 30
        while not (found := self.run(f"return {condition}", *arguments)):
            assert time.monotonic() < deadline, condition
            time.sleep(0.05)
        return found

    def picture(self, file: Path) -> None:
        file.write_bytes(b64decode(self._ask("GET", f"{self._session}/screenshot")))

    def close(self) -> None:
        self._ask("DELETE", self._session)

    def _ask(self, method: str, path: str, body: object = None) -> Any:
        connection = HTTPConnection("127.0.0.1", self._port, timeout=60)
        connection.request(method, path, body=None if body is None else json.dumps(body))
        value = json.loads(connection.getresponse().read())["value"]
        connection.close()
        assert not (isinstance(value, dict) and "error" in value), value
        return value


@contextmanager
def browser() -> Iterator[Browser]:
    driver = subprocess.Popen(["chromedriver", "--port=0"], stdout=subprocess.PIPE, text=True)
    try:
        assert driver.stdout is not None
        port = next(found[1] for line in driver.stdout if (found := re.search(r"on port (\d+)\.$", line)))
        opened = Browser(int(port))
        try:
            yield opened
        finally:
            # Chromium outlives its driver unless the session is closed.
            opened.close()
    finally:
        driver.terminate()
        driver.wait()
