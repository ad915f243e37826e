"""What operators paste: requests of gateways, tokens to join with, and files of several identities."""

from collections.abc import Iterator
from ipaddress import IPv4Address

from gossipsa.backends.strongswan.files.configuration_file import (
    parse_statements,
    read_settings,
    read_settings_file,
)
from gossipsa.backends.strongswan.files.ipsec_conf import parse_lines, read_ipsec_conf
from gossipsa.cli.setup.plan.toml_edit import parse_setting
from gossipsa.config_files.config_table import read_toml
from gossipsa.daemon.state.state_files import IDENTITIES_FILE, read_renewed
from gossipsa.errors import ConfigurationError, PeerError
from gossipsa.identifiers import Endpoint
from gossipsa.key_files import identity_text, open_input, read_enrolment_key, read_identities, read_text
from gossipsa.wire.codec import encode
from gossipsa.wire.enrolment import GatewayRequest, JoinToken, decode_gateway_request, decode_token
from gossipsa.wire.enrolment_key import decode_enrolment_key, decode_grant
from gossipsa.wire.identity import decode_identity, make_request
from gossipsa.wire.text_form import TextKind, to_text
from tests.authorities import TRUST, identity_of, keys_of
from tests.fuzz.memory_files import directory
from tests.fuzz.target import Syntax, Target, name_of
from tests.wire.test_enrolment_key import KEY, enrolled

_BYTES_MAX = 4096
_PLACE = Endpoint(IPv4Address("192.0.2.1"), 7946)


def targets() -> Iterator[Target]:
    plain = make_request(keys_of("a"))
    full = GatewayRequest(
        signing_key=plain.signing_key,
        exchange_key=plain.exchange_key,
        signature=plain.signature,
        name="a",
        site="ams1",
        endpoint=_PLACE,
    )
    token = JoinToken(identity=encode(identity_of("a")), trust_list=encode(TRUST), seeds=(_PLACE,))
    file = b"".join(identity_text(encode(identity_of(name))) for name in "ab")
    yield Target(
        name="gateway-request",
        run=decode_gateway_request,
        refuses=(PeerError,),
        seeds=(encode(plain), encode(full)),
        input_bytes_max=_BYTES_MAX,
        covers=(name_of(decode_gateway_request),),
        syntax=Syntax.MESSAGEPACK,
        growth=400,
    )
    yield Target(
        name="join-token",
        run=decode_token,
        refuses=(PeerError,),
        seeds=(encode(token),),
        input_bytes_max=_BYTES_MAX,
        covers=(name_of(decode_token),),
        syntax=Syntax.MESSAGEPACK,
        growth=400,
    )
    for name, decode, seed in (
        ("enrolment-key", decode_enrolment_key, encode(KEY)),
        ("enrolment-grant", decode_grant, encode(KEY.grant)),
        ("enrolled-identity", decode_identity, enrolled("vpn-1")),
    ):
        yield Target(
            name=name,
            run=decode,
            refuses=(PeerError,),
            seeds=(seed,),
            input_bytes_max=_BYTES_MAX,
            covers=(name_of(decode),),
            syntax=Syntax.MESSAGEPACK,
            growth=400,
        )
    yield Target(
        name="enrolment-key-file",
        run=_enrolment_key_of_file,
        refuses=(ConfigurationError,),
        seeds=(to_text(TextKind.ENROLMENT_KEY, encode(KEY)).encode(),),
        input_bytes_max=_BYTES_MAX,
        covers=(name_of(read_enrolment_key), name_of(open_input)),
        syntax=Syntax.TEXT,
        # A buffer for a key with the longest trust list.
        fixed_bytes=2 << 20,
    )
    yield Target(
        name="setting-option",
        run=lambda data: parse_setting(data.decode(errors="replace")),
        refuses=(ValueError,),
        seeds=(b'mesh.seeds=["192.0.2.1"]', b"log.level=debug"),
        input_bytes_max=_BYTES_MAX,
        covers=(name_of(parse_setting),),
        syntax=Syntax.TEXT,
        growth=400,
    )
    yield Target(
        name="strongswan-conf",
        run=_settings_of_file,
        refuses=(ConfigurationError,),
        seeds=(b'charon {\n plugins {\n include x/*.conf\n ha { # c\n  local = "::1"\n } } }\n',),
        input_bytes_max=_BYTES_MAX,
        covers=(
            name_of(parse_statements),
            name_of(read_settings),
            name_of(read_settings_file),
            name_of(read_text),
        ),
        syntax=Syntax.TEXT,
        growth=200,
    )
    yield Target(
        name="ipsec-conf",
        run=lambda data: list(parse_lines(data.decode(errors="replace"))),
        refuses=(),
        seeds=(b'include x/*.conf\nconn a # c\n also=b\n leftid = @#01 "C=\\"x\\\n"\n',),
        input_bytes_max=_BYTES_MAX,
        covers=(name_of(parse_lines), name_of(read_ipsec_conf)),
        syntax=Syntax.TEXT,
        growth=200,
    )
    yield Target(
        name="toml-file",
        run=_toml_of_file,
        refuses=(ConfigurationError,),
        seeds=(b'a = "b"\n[c]\nd = [1, 2.5]\n',),
        input_bytes_max=_BYTES_MAX,
        covers=(name_of(read_toml),),
        syntax=Syntax.TEXT,
        growth=400,
    )
    yield Target(
        name="identities-file",
        run=_identities_of_file,
        refuses=(ConfigurationError,),
        seeds=(file,),
        input_bytes_max=_BYTES_MAX,
        covers=(name_of(read_identities), name_of(read_renewed)),
        syntax=Syntax.TEXT,
        # A buffer for as many identities as a mesh may have.
        fixed_bytes=32 << 20,
    )


def _enrolment_key_of_file(data: bytes) -> object:
    file = directory() / "enrolment.key"
    file.write_bytes(data)
    return read_enrolment_key(file)


def _toml_of_file(data: bytes) -> object:
    file = directory() / "toml"
    file.write_bytes(data)
    return read_toml(file)


def _settings_of_file(data: bytes) -> object:
    file = directory() / "strongswan.conf"
    # Not by `read_settings`, which follows includes: to whatever file, once they are mutated.
    file.write_bytes(data)
    text = read_text(file)
    return list(parse_statements(text)), text


def _identities_of_file(data: bytes) -> object:
    file = directory() / IDENTITIES_FILE
    file.write_bytes(data)
    return read_renewed(file.parent), read_identities(file)
