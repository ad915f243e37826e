#!/usr/bin/python3
"""Moves an Elastic IP and the VPC routes of its clients to this instance, for `[addresses] by = "command"`.

    command = ["/usr/local/sbin/gossipsa-aws"]

gossipsa appends `take ADDRESS EPOCH` or `leave ADDRESS`. `leave` does nothing, because the next gateway's
`take` replaces the association and the routes. Once AWS has accepted the association, `take` no longer
fails: if anything else is missing, it exits with status 199, and gossipsa runs `finish` until that succeeds.
`check` changes nothing, and is meant for the operator and for `[track] command`.
examples/addresses/aws.md describes the settings file. The program needs botocore (Debian: python3-botocore).

The EC2 API is eventually consistent, so a read may still show this instance after another one has taken the
address. `take` therefore always writes, and reads only afterwards, until the changes are visible.
"""

from __future__ import annotations

import argparse
import math
import random
import sys
import time
import tomllib
from collections import Counter
from collections.abc import Callable, Container, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from ipaddress import IPv4Address, IPv4Network, IPv6Network, ip_network
from pathlib import Path
from typing import Any, TypeVar

Value = TypeVar("Value")

SETTINGS_FILE = Path("/etc/gossipsa/aws.toml")
UNFINISHED = 199
"""The exit status with which gossipsa keeps the address, and runs `finish`."""
_THROTTLED = frozenset({"RequestLimitExceeded", "Throttling", "ThrottlingException", "EC2ThrottledException"})
_NOT_READY = (".NotFound", "IncorrectState", "IncorrectInstanceState", "ConcurrentMutationLimitExceeded")
"""Endings of the error codes for a resource whose creation or last change has not propagated yet."""
_NO_TABLE = "InvalidRouteTableID.NotFound"
_GRACE_S = 2.0
"""How long `take` retries a step that `finish` can make up for. Clients are waiting meanwhile."""
_FIRST_PAUSE_S, _LONGEST_PAUSE_S = 0.2, 2.0
_CONNECT_S, _ANSWER_S = 1.0, 4.0
_PARALLEL_REQUESTS = 8
_REMEDIES = {
    _NO_TABLE: "Correct `route_tables`",
    "UnauthorizedOperation": "Check the instance's role against aws-policy.json",
    "AuthFailure": "Check the credentials and this host's clock",
    "NoCredentialsError": "Attach an IAM role to the instance",
}


class SettingsError(Exception):
    """The settings file is missing or wrong."""


class AwsError(Exception):
    """A request failed, or its result is not the expected one.

    Attributes:
        is_temporary: the same request may succeed later.
    """

    def __init__(self, message: str, *, is_temporary: bool) -> None:
        super().__init__(message)
        self.is_temporary = is_temporary


class NotVisibleError(AwsError):
    """AWS has accepted a change, but reports another state."""


@dataclass(frozen=True)
class Route:
    """One entry of one VPC route table."""

    table: str
    network: IPv4Network | IPv6Network

    @property
    def destination(self) -> dict[str, str]:
        """The destination, as the API names it in requests and answers."""
        key = "DestinationCidrBlock" if self.network.version == 4 else "DestinationIpv6CidrBlock"
        return {key: str(self.network)}

    def __str__(self) -> str:
        return f"route {self.network} in {self.table}"


@dataclass(frozen=True)
class Service:
    """What moves with one service address, and where it must point on this instance."""

    allocation: str
    interface: str
    private_address: str
    route_interface: str
    routes: tuple[Route, ...]


@dataclass(frozen=True)
class Settings:
    """The contents of the settings file."""

    region: str
    endpoint: str | None
    services: dict[str, Service]
    """By service address."""


class _Table:
    """A TOML table whose keys are checked as they are read. All methods raise SettingsError."""

    def __init__(self, values: object, prefix: str, known: Sequence[str]) -> None:
        if not isinstance(values, dict):
            raise SettingsError(f"{prefix.rstrip('.')}: expected a table, not {values!r}")
        if unknown := sorted(values.keys() - known):
            raise SettingsError(f"{prefix}{unknown[0]}: unknown setting; use {', '.join(known)}")
        self.values, self._prefix = values, prefix

    def one(self, key: str, parse: Callable[[str], Value], default: str | None = None) -> Value:
        if key not in self.values and default is None:
            raise SettingsError(f"{self._prefix}{key}: this setting is required")
        return self.parsed(key, self.values.get(key, default), parse)

    def many(self, key: str, parse: Callable[[str], Value]) -> list[Value]:
        texts = self.values.get(key, [])
        if not isinstance(texts, list):
            raise SettingsError(f"{self._prefix}{key}: expected a list, not {texts!r}")
        return list(dict.fromkeys(self.parsed(key, text, parse) for text in texts))

    def parsed(self, key: str, text: object, parse: Callable[[str], Value]) -> Value:
        try:
            if not isinstance(text, str) or not text:
                raise ValueError(f"expected a string that is not empty, not {text!r}")
            return parse(text)
        except ValueError as error:
            raise SettingsError(f"{self._prefix}{key}: {error}") from None


def _id(kind: str, text: str) -> str:
    if not text.startswith(f"{kind}-"):
        raise ValueError(f"expected an ID that starts with {kind}-, not {text!r}")
    return text


def parse_settings(values: dict[str, Any]) -> Settings:
    """Check the contents of the settings file. Raises SettingsError."""
    top = _Table(values, "", ("region", "endpoint", "addresses"))
    tables = values.get("addresses")
    if not isinstance(tables, dict) or not tables:
        raise SettingsError('addresses: add a table such as [addresses."198.51.100.100"]')
    services = {
        str(top.parsed("addresses", address, IPv4Address)): _parse_service(table, f'addresses."{address}".')
        for address, table in tables.items()
    }
    routes = [route for service in services.values() for route in service.routes]
    if shared := [route for route, count in Counter(routes).items() if count > 1]:
        raise SettingsError(f"{shared[0]} belongs to two addresses, which can be on different gateways")
    endpoint = top.one("endpoint", str) if "endpoint" in values else None
    return Settings(top.one("region", str), endpoint, services)


def _parse_service(values: object, prefix: str) -> Service:
    keys = ("allocation", "interface", "private_address", "route_tables", "networks", "route_interface")
    table = _Table(values, prefix, keys)
    tables, networks = table.many("route_tables", partial(_id, "rtb")), table.many("networks", ip_network)
    if bool(tables) != bool(networks):
        raise SettingsError(f"{prefix}networks: set both networks and route_tables, or neither")
    interface = table.one("interface", partial(_id, "eni"))
    return Service(
        allocation=table.one("allocation", partial(_id, "eipalloc")),
        interface=interface,
        private_address=str(table.one("private_address", IPv4Address)),
        route_interface=table.one("route_interface", partial(_id, "eni"), default=interface),
        routes=tuple(Route(each, network) for each in tables for network in networks),
    )


class Ec2:
    """An EC2 client that retries until a deadline. botocore's own retries would pause for up to 20 s."""

    def __init__(self, settings: Settings, *, seconds: float) -> None:
        self._end_s = time.monotonic() + seconds
        # Imported late, so that `leave` does not delay a planned move.
        import botocore.config  # noqa: PLC0415
        import botocore.exceptions  # noqa: PLC0415
        import botocore.session  # noqa: PLC0415

        self._errors = botocore.exceptions
        config = botocore.config.Config(
            retries={"total_max_attempts": 1}, connect_timeout=_CONNECT_S, read_timeout=_ANSWER_S
        )
        session = botocore.session.get_session()
        try:
            self._client = session.create_client(
                "ec2", region_name=settings.region, endpoint_url=settings.endpoint, config=config
            )
        except (ValueError, self._errors.BotoCoreError) as error:
            raise AwsError(f"cannot create an EC2 client: {error}", is_temporary=False) from None

    def request(self, action: str, **parameters: object) -> Any:
        """Send one request, and return the answer. Raises AwsError."""
        try:
            return getattr(self._client, action)(**parameters)
        except self._errors.ClientError as error:
            code = error.response["Error"].get("Code") or ""
            if code == "DryRunOperation":
                return None
            status = error.response["ResponseMetadata"]["HTTPStatusCode"]
            is_early = code.endswith(_NOT_READY) and code != _NO_TABLE
            is_temporary = status >= 500 or status == 429 or code in _THROTTLED or is_early
            # The encoded details of a refusal are so long that gossipsa would log nothing else.
            text = (error.response["Error"].get("Message") or "").partition(" Encoded authorization")[0]
            message = f"{error.operation_name}: {text.rstrip('.')} ({code})"
        except self._errors.BotoCoreError as error:
            is_temporary = isinstance(error, self._errors.ConnectionError | self._errors.HTTPClientError)
            code, message = type(error).__name__, str(error)
        remedy = f". {_REMEDIES[code]}" if code in _REMEDIES else ""
        raise AwsError(message + remedy, is_temporary=is_temporary)

    def retrying(self, step: Callable[[], object], within_s: float = math.inf) -> AwsError | None:
        """Repeat a step with exponential backoff and jitter. Returns the last error if it never succeeds."""
        limit_s, end_s = _FIRST_PAUSE_S, min(self._end_s, time.monotonic() + within_s)
        while True:
            try:
                step()
            except AwsError as error:
                pause_s = random.uniform(limit_s / 2, limit_s)
                if not error.is_temporary or time.monotonic() + pause_s >= end_s:
                    return error
                time.sleep(pause_s)
                limit_s = min(2 * limit_s, _LONGEST_PAUSE_S)
            else:
                return None

    def run(
        self, steps: dict[str, Callable[[], object]], *, brief: Container[str] = ()
    ) -> dict[str, AwsError]:
        """Run named steps in parallel, with few retries for the `brief` ones. Returns the errors by name."""
        limits_s = [_GRACE_S if name in brief else math.inf for name in steps]
        with ThreadPoolExecutor(_PARALLEL_REQUESTS) as pool:
            errors = dict(zip(steps, pool.map(self.retrying, steps.values(), limits_s), strict=True))
        return {name: error for name, error in errors.items() if error is not None}


def _associate(ec2: Ec2, service: Service, **more: bool) -> None:
    ec2.request(
        "associate_address",
        AllocationId=service.allocation,
        NetworkInterfaceId=service.interface,
        PrivateIpAddress=service.private_address,
        AllowReassociation=True,
        **more,
    )


def _replace(ec2: Ec2, route: Route, interface: str, **more: bool) -> None:
    ec2.request(
        "replace_route", RouteTableId=route.table, NetworkInterfaceId=interface, **route.destination, **more
    )


def _elastic_ip(ec2: Ec2, service: Service) -> Any:
    for found in ec2.request("describe_addresses", AllocationIds=[service.allocation])["Addresses"]:
        return found
    raise AwsError("this Elastic IP does not exist", is_temporary=True)


def _route_targets(ec2: Ec2, service: Service) -> dict[Route, str | None]:
    """The network interface that each existing route points to; None for another kind of target."""
    ids = sorted({route.table for route in service.routes})
    tables = ec2.request("describe_route_tables", RouteTableIds=ids)["RouteTables"] if ids else []
    entries = {table["RouteTableId"]: table["Routes"] for table in tables}
    return {
        route: entry.get("NetworkInterfaceId")
        for route in service.routes
        for entry in entries.get(route.table, ())
        if route.destination.items() <= entry.items()
    }


def _confirm_elastic_ip(ec2: Ec2, service: Service) -> None:
    if (interface := _elastic_ip(ec2, service).get("NetworkInterfaceId")) != service.interface:
        raise NotVisibleError(f"still associated with {interface or 'nothing'}", is_temporary=True)


def _confirm_routes(ec2: Ec2, service: Service) -> None:
    targets = _route_targets(ec2, service)
    for route in service.routes:
        if (target := targets.get(route)) != service.route_interface:
            raise NotVisibleError(f"{route} still points to {target or 'another target'}", is_temporary=True)


def _route_steps(ec2: Ec2, service: Service) -> dict[str, Callable[[], object]]:
    return {str(each): partial(_replace, ec2, each, service.route_interface) for each in service.routes}


def take(ec2: Ec2, service: Service) -> dict[str, AwsError]:
    """Move the Elastic IP and the routes here. Returns the errors by resource."""
    routes = _route_steps(ec2, service)
    # These requests are idempotent, so one whose answer was lost can be repeated.
    errors = ec2.run({service.allocation: partial(_associate, ec2, service), **routes}, brief=routes)
    return errors or _confirm(ec2, service)


def finish(ec2: Ec2, service: Service) -> dict[str, AwsError]:
    """Move the routes here, but only while the Elastic IP is here. Returns the errors by resource."""
    return (
        ec2.run({service.allocation: partial(_confirm_elastic_ip, ec2, service)})
        or ec2.run(_route_steps(ec2, service))
        or _confirm(ec2, service)
    )


def _confirm(ec2: Ec2, service: Service) -> dict[str, AwsError]:
    steps: dict[str, Callable[[], object]] = {
        "Elastic IP": partial(_confirm_elastic_ip, ec2, service),
        "routes": partial(_confirm_routes, ec2, service),
    }
    errors = ec2.run(steps, brief=steps)
    for name in [name for name, error in errors.items() if not isinstance(error, NotVisibleError)]:
        print(f"warning: {name}: changed, but not confirmed: {errors.pop(name)}", file=sys.stderr)
    return errors


def _check_elastic_ip(ec2: Ec2, address: str, service: Service) -> None:
    if (public := _elastic_ip(ec2, service)["PublicIp"]) != address:
        raise AwsError(f"{service.allocation} is {public}. Correct `allocation`", is_temporary=False)
    _associate(ec2, service, DryRun=True)


def _check_routes(ec2: Ec2, service: Service) -> None:
    targets = _route_targets(ec2, service)
    if missing := [str(route) for route in service.routes if route not in targets]:
        raise AwsError(f"not found: {', '.join(missing)}. Create each route first", is_temporary=False)
    for route, target in targets.items():
        _replace(ec2, route, target or service.route_interface, DryRun=True)
    if _elastic_ip(ec2, service).get("NetworkInterfaceId") == service.interface:
        _confirm_routes(ec2, service)


def _check_interface(ec2: Ec2, interface: str, service: Service) -> None:
    (found,) = ec2.request("describe_network_interfaces", NetworkInterfaceIds=[interface])[
        "NetworkInterfaces"
    ]
    secondary = [each["PrivateIpAddress"] for each in found["PrivateIpAddresses"] if not each["Primary"]]
    problems = []
    if interface == service.interface and service.private_address not in secondary:
        problems.append(f"{service.private_address} is not one of its secondary private addresses")
    if interface == service.route_interface and service.routes and found["SourceDestCheck"]:
        problems.append("its source/destination check drops the clients' traffic. Turn the check off")
    if problems:
        raise AwsError("; ".join(problems), is_temporary=False)


def check(ec2: Ec2, address: str, service: Service) -> dict[str, AwsError]:
    """Check the permissions and resources that `take` needs, without a change. Returns the errors."""
    steps: dict[str, Callable[[], object]] = {
        service.allocation: partial(_check_elastic_ip, ec2, address, service),
        "routes": partial(_check_routes, ec2, service),
    }
    for interface in (service.interface, service.route_interface):
        steps[interface] = partial(_check_interface, ec2, interface, service)
    return ec2.run(steps)


def _read_settings(file: Path, address: str | None) -> Settings:
    try:
        settings = parse_settings(tomllib.loads(file.read_text()))
    except OSError as error:
        sys.exit(f"{file}: {error.strerror}. See examples/addresses/aws.md for its contents")
    except (SettingsError, ValueError) as error:
        sys.exit(f"{file}: {error}")
    if address is not None and address not in settings.services:
        sys.exit(f"{file}: {address!r} is not among the addresses ({', '.join(settings.services)}). Add it")
    return settings


def main() -> None:
    parser = argparse.ArgumentParser(description="Move an Elastic IP and VPC routes to this instance.")
    parser.add_argument("--config", type=Path, default=SETTINGS_FILE, help="default: %(default)s")
    parser.add_argument("--seconds", type=float, default=8.0, help="stop retrying after this (default: 8)")
    parser.add_argument("action", choices=("take", "finish", "leave", "check"))
    parser.add_argument("address", nargs="?", help="a service address; `check` defaults to all")
    parser.add_argument("epoch", nargs="?", help="ignored: the EC2 API has no conditional writes")
    options = parser.parse_args()
    if options.action == "leave":
        return
    if options.action != "check" and options.address is None:
        parser.error(f"{options.action} needs a service address")
    if not 0 < options.seconds <= 3600:
        parser.error(f"--seconds {options.seconds:g}: expected more than 0 and at most 3600")
    settings = _read_settings(options.config, options.address)
    try:
        ec2 = Ec2(settings, seconds=options.seconds)
    except ModuleNotFoundError as error:
        sys.exit(f"{error}. Run `apt install python3-botocore`")
    except AwsError as error:
        sys.exit(str(error))
    failures = []
    for address in [options.address] if options.address else settings.services:
        service = settings.services[address]
        if options.action == "check":
            errors = check(ec2, address, service)
        else:
            errors = (take if options.action == "take" else finish)(ec2, service)
        failures += [f"{address}: {name}: {error}" for name, error in errors.items()]
        if errors and options.action == "take" and service.allocation not in errors:
            print(*failures, sep="\n", file=sys.stderr)
            sys.exit(UNFINISHED)
        if not errors and options.action == "check":
            print(f"{address}: the Elastic IP and its routes can be moved to {service.interface}")
    if failures:
        sys.exit("\n".join(failures))


if __name__ == "__main__":
    main()
