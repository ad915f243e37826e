"""moto's EC2 API on loopback, with the faults that AWS documents: throttling, server errors, stale reads."""

import io
import logging
import os
import threading
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl

import botocore.session
from moto.moto_server.werkzeug_app import create_backend_app
from werkzeug.serving import make_server
from werkzeug.wrappers import Response

PROGRAM = Path(__file__).parents[2] / "examples/addresses/aws.py"
REGION = "eu-west-1"
ENVIRONMENT = {
    "AWS_EC2_METADATA_DISABLED": "true",
    "AWS_ACCESS_KEY_ID": "testing",
    "AWS_SECRET_ACCESS_KEY": "testing",
    "AWS_CONFIG_FILE": os.devnull,
    "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
    "NO_PROXY": "*",
}
"""For every client of the mock: with this, botocore finds no real credentials and asks no other host."""


def refusal(status: int, code: str, message: str = "Refused.") -> Response:
    """An error answer of the EC2 API."""
    error = f"<Error><Code>{code}</Code><Message>{message}</Message></Error>"
    return Response(f"<Response><Errors>{error}</Errors><RequestID>1</RequestID></Response>", status)


class MockEc2:
    """The server, and a client for it. The caller must have set ENVIRONMENT.

    Attributes:
        requests: the parameters of every request so far.
        scripted: by action, the answers that replace moto's next ones.
        last_answers: by action, moto's last answer, for replaying it as a stale one.
        after_request: called after each request that moto has answered.
    """

    def __init__(self) -> None:
        assert ENVIRONMENT.items() <= os.environ.items()
        logging.getLogger("werkzeug").setLevel(logging.ERROR)
        self.requests: list[dict[str, str]] = []
        self.scripted: dict[str, list[Response]] = defaultdict(list)
        self.last_answers: dict[str, Response] = {}
        self.after_request: Callable[[dict[str, str]], None] = lambda parameters: None
        self._moto = create_backend_app("ec2")
        self._server = make_server("127.0.0.1", 0, self._answer)
        self.endpoint = f"http://127.0.0.1:{self._server.server_port}"
        threading.Thread(target=self._server.serve_forever, daemon=True).start()
        self.session = botocore.session.get_session()
        self.client = self.session.create_client("ec2", region_name=REGION, endpoint_url=self.endpoint)

    def close(self) -> None:
        self.client.close()
        self._server.shutdown()

    def count(self, action: str) -> int:
        return sum(each["Action"] == action for each in self.requests)

    def _answer(self, environ: dict[str, Any], start: Callable[..., Any]) -> Iterable[bytes]:
        body = environ["wsgi.input"].read(int(environ["CONTENT_LENGTH"]))
        environ["wsgi.input"] = io.BytesIO(body)
        parameters = dict(parse_qsl(body.decode()))
        self.requests.append(parameters)
        action = parameters["Action"]
        if self.scripted[action]:
            return self.scripted[action].pop(0)(environ, start)
        answer = self.last_answers[action] = Response.from_app(self._moto, environ, buffered=True)
        self.after_request(parameters)
        return answer(environ, start)


class Vpc:
    """A VPC as the manual describes it. The Elastic IP and the routes point to the first gateway.

    Args:
        private_addresses: by gateway, the secondary address for the Elastic IP. Each is in a /24 of its own.
    """

    def __init__(
        self, mock: MockEc2, private_addresses: dict[str, str], networks: Sequence[str], *, public: str
    ) -> None:
        self._mock, self._ec2 = mock, mock.client
        self.private_addresses, self.networks, self.public = private_addresses, networks, public
        vpc = self._ec2.create_vpc(CidrBlock="10.0.0.0/16")["Vpc"]["VpcId"]
        self.interfaces = {name: self._interface(vpc, each) for name, each in private_addresses.items()}
        first = next(iter(self.interfaces.values()))
        self.allocation = self._ec2.allocate_address(Domain="vpc", Address=public)["AllocationId"]
        self._ec2.associate_address(AllocationId=self.allocation, NetworkInterfaceId=first)
        self.tables = [self._ec2.create_route_table(VpcId=vpc)["RouteTable"]["RouteTableId"] for _ in "12"]
        for table in self.tables:
            for network in networks:
                key = "DestinationIpv6CidrBlock" if ":" in network else "DestinationCidrBlock"
                self._ec2.create_route(RouteTableId=table, NetworkInterfaceId=first, **{key: network})

    def settings(self, gateway: str) -> str:
        """The settings file of one gateway."""
        return f"""
            region = "{REGION}"
            endpoint = "{self._mock.endpoint}"
            [addresses."{self.public}"]
            allocation = "{self.allocation}"
            interface = "{self.interfaces[gateway]}"
            private_address = "{self.private_addresses[gateway]}"
            route_tables = {self.tables}
            networks = {list(self.networks)}
        """

    def targets(self) -> list[str]:
        """The gateway that the Elastic IP points to, followed by that of each route."""
        addresses = self._ec2.describe_addresses(AllocationIds=[self.allocation])["Addresses"]
        tables = self._ec2.describe_route_tables(RouteTableIds=self.tables)["RouteTables"]
        routes = [each for table in tables for each in table["Routes"] if each.get("GatewayId") != "local"]
        return [self.gateway_of(each["NetworkInterfaceId"]) for each in (*addresses, *routes)]

    def gateway_of(self, interface: str) -> str:
        return next(name for name, each in self.interfaces.items() if each == interface)

    def _interface(self, vpc: str, secondary: str) -> str:
        network = secondary.rpartition(".")[0]
        subnet = self._ec2.create_subnet(VpcId=vpc, CidrBlock=f"{network}.0/24")["Subnet"]["SubnetId"]
        addresses = [
            {"PrivateIpAddress": f"{network}.5", "Primary": True},
            {"PrivateIpAddress": secondary, "Primary": False},
        ]
        made = self._ec2.create_network_interface(SubnetId=subnet, PrivateIpAddresses=addresses)
        interface: str = made["NetworkInterface"]["NetworkInterfaceId"]
        self._ec2.modify_network_interface_attribute(
            NetworkInterfaceId=interface, SourceDestCheck={"Value": False}
        )
        return interface
