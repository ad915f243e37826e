#!/usr/bin/env python3
"""Assigns a Hetzner Cloud Floating IP to this server, for `[addresses] by = "command"`.

    command = ["/usr/local/sbin/hetzner.py", "--server", "42", "--token-file", "/etc/gossipsa/token"]

gossipsa appends `take ADDRESS EPOCH` or `leave ADDRESS`. `--server` is the ID of this server. The token needs
read and write permission. `leave` does nothing, because the next gateway reassigns the address to itself.

The API assigns addresses asynchronously, and this script waits for the result. It retries temporary errors,
such as rate limits, locks and server errors, for `--seconds`. Keep `command_timeout_ms` above that time.
"""

from __future__ import annotations

import argparse
import ipaddress
import json
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

ENDPOINT = "https://api.hetzner.cloud/v1"
PASSING = frozenset(
    {
        "rate_limit_exceeded",
        "locked",
        "conflict",
        "resource_unavailable",
        "service_error",
        "server_error",
        "bad_gateway",
        "timeout",
    }
)
"""Error codes after which the same request may succeed."""
ALREADY_ASSIGNED = "floating_ip_assigned"
_PAGE = 50
_REQUEST_S = 5.0
_FIRST_PAUSE_S, _LONGEST_PAUSE_S = 0.25, 2.0


class ApiError(Exception):
    """The API refused a request.

    Attributes:
        code: the API's error code.
    """

    def __init__(self, code: str, message: str) -> None:
        super().__init__(f"{message} ({code})")
        self.code = code


class Api:
    """An API client that retries temporary errors until its deadline."""

    def __init__(self, endpoint: str, token: str, *, seconds: float) -> None:
        self._endpoint = endpoint
        self._token = token
        self._end_s = time.monotonic() + seconds

    def request(self, method: str, path: str, body: object = None) -> Any:
        """Sends a request and returns the decoded answer. Raises ApiError."""
        for pause_s in self._pauses():
            try:
                return self._request_once(method, path, body)
            except ApiError as error:
                if error.code not in PASSING or time.monotonic() + pause_s >= self._end_s:
                    raise
            time.sleep(pause_s)
        raise AssertionError("pauses do not end")

    def wait_for(self, action: Any) -> None:
        """Waits until an action has finished. Raises ApiError."""
        for pause_s in self._pauses():
            if action["status"] == "success":
                return
            if action["status"] == "error":
                raise ApiError(action["error"]["code"], action["error"]["message"])
            if time.monotonic() + pause_s >= self._end_s:
                raise ApiError("timeout", f"the action is still {action['status']}")
            time.sleep(pause_s)
            action = self.request("GET", f"/actions/{action['id']}")["action"]

    def _pauses(self) -> Iterator[float]:
        pause_s = _FIRST_PAUSE_S
        while True:
            yield pause_s
            pause_s = min(2 * pause_s, _LONGEST_PAUSE_S)

    def _request_once(self, method: str, path: str, body: object) -> Any:
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": "application/json"}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self._endpoint + path, data, headers, method=method)
        try:
            with urllib.request.urlopen(request, timeout=_REQUEST_S) as answer:
                return json.load(answer)
        except urllib.error.HTTPError as error:
            try:
                told = json.load(error)["error"]
                raise ApiError(told["code"], told["message"]) from None
            except (ValueError, KeyError, TypeError):
                code = "server_error" if error.code >= 500 else "unknown"
                raise ApiError(code, f"status {error.code}") from None
        except OSError as error:
            raise ApiError("bad_gateway", str(error)) from None


def take(api: Api, address: str, server: int) -> None:
    """Assigns an address to a server. Raises ApiError."""
    found = find(api, address)
    if found["server"] == server:
        return
    try:
        api.wait_for(
            api.request("POST", f"/floating_ips/{found['id']}/actions/assign", {"server": server})["action"]
        )
    except ApiError as error:
        # An earlier attempt may have succeeded.
        if error.code != ALREADY_ASSIGNED or find(api, address)["server"] != server:
            raise


def find(api: Api, address: str) -> Any:
    """The Floating IP that contains an address; an IPv6 Floating IP is a network. Raises ApiError."""
    page: int | None = 1
    while page is not None:
        answer = api.request("GET", f"/floating_ips?per_page={_PAGE}&page={page}")
        for floating_ip in answer["floating_ips"]:
            if ipaddress.ip_address(address) in ipaddress.ip_network(floating_ip["ip"]):
                return floating_ip
        page = answer["meta"]["pagination"]["next_page"]
    raise ApiError("not_found", f"the project has no Floating IP {address}")


def main() -> None:
    parser = argparse.ArgumentParser(description="Assign a Floating IP to this server.")
    parser.add_argument("--server", type=int, required=True, help="the ID of this server")
    parser.add_argument("--token-file", type=Path, required=True)
    parser.add_argument("--seconds", type=float, default=9.0, help="give up after this time (default: 9)")
    parser.add_argument("--endpoint", default=ENDPOINT)
    parser.add_argument("action", choices=("take", "leave"))
    parser.add_argument("address")
    parser.add_argument("epoch", nargs="?")
    options = parser.parse_args()
    if options.action == "leave":
        return
    try:
        token = options.token_file.read_text().strip()
        take(Api(options.endpoint, token, seconds=options.seconds), options.address, options.server)
    except (ApiError, OSError) as error:
        sys.exit(f"{options.address}: {error}")


if __name__ == "__main__":
    main()
