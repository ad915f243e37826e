"""What `gossipsa init` reads and edits: the operator's files and options."""

import tomllib
from collections.abc import Iterator

from gossipsa.cli.setup.backup import Backup
from gossipsa.cli.setup.plan.plan import read_if_present
from gossipsa.cli.setup.plan.pool_plan import parse_pool
from gossipsa.cli.setup.plan.settings_edit import set_setting
from gossipsa.cli.setup.plan.toml_edit import set_key
from gossipsa.cli.setup.secret import SetupSecret, decode_secret
from gossipsa.daemon.doctor.keepalived import read_addresses
from gossipsa.daemon.doctor.keepalived_conf import _Reader, read_configuration
from gossipsa.errors import ConfigurationError, PeerError
from gossipsa.wire.text_form import TextKind, from_text
from tests.fuzz.memory_files import directory
from tests.fuzz.target import Syntax, Target, name_of
from tests.wire.test_enrolment_key import KEY

_BYTES_MAX = 4096


def targets() -> Iterator[Target]:
    yield Target(
        name="keepalived-conf",
        run=_keepalived,
        refuses=(),
        seeds=(
            b"$A=192.0.2.1\nvrrp_instance a { ! c\n @a interface e\n virtual_ipaddress { ${A}/24 dev f }\n}",
        ),
        input_bytes_max=_BYTES_MAX,
        covers=tuple(map(name_of, (read_addresses, read_configuration, _Reader.read))),
        syntax=Syntax.TEXT,
        growth=400,
    )
    yield Target(
        name="edited-file",
        run=_edit,
        refuses=(ConfigurationError, tomllib.TOMLDecodeError, RecursionError),
        seeds=(b'[a]\nb = [ # c\n "d",\n] # e\n#f = 1\n[g]\nh = { i = """j\n""" }\n',),
        input_bytes_max=_BYTES_MAX,
        covers=(name_of(read_if_present),),
        syntax=Syntax.TEXT,
        growth=800,
    )
    secret = SetupSecret(
        key=KEY,
        settings=(("addresses", "linked", {"192.0.2.100": ["10.0.0.100"]}),),
        shared_pools=dict([parse_pool("staff=10.99.0.0/22")]),
        attributes={"dns": "10.0.8.53"},
        gateways={"a": ("10.99.0.0/24",), "b": None},
    )
    yield Target(
        name="setup-secret",
        run=decode_secret,
        refuses=(PeerError,),
        seeds=(from_text(TextKind.SETUP, secret.text()),),
        input_bytes_max=_BYTES_MAX,
        covers=(name_of(decode_secret),),
        syntax=Syntax.MESSAGEPACK,
        growth=400,
    )
    yield Target(
        name="pool-option",
        run=lambda data: parse_pool(data.decode(errors="replace")),
        refuses=(ValueError,),
        seeds=(b"staff=10.99.1.0/24", b"a-6=fd00::/112"),
        input_bytes_max=_BYTES_MAX,
        covers=(name_of(parse_pool),),
        syntax=Syntax.TEXT,
    )
    yield Target(
        name="setup-record",
        run=_record,
        refuses=(ConfigurationError,),
        seeds=(b'{"replaced_keepalived":true,"enabled_charon":"strongswan.service","later":[[1]]}',),
        input_bytes_max=_BYTES_MAX,
        covers=(name_of(read_if_present),),
        syntax=Syntax.TEXT,
    )


def _record(data: bytes) -> object:
    (directory() / "backup").mkdir(exist_ok=True)
    (directory() / "backup/edits.json").write_bytes(data)
    return Backup(directory() / "gossipsa.toml").record


def _keepalived(data: bytes) -> object:
    file = directory() / "keepalived.conf"
    # A mutated include could name any file of this host.
    file.write_bytes(data.replace(b"include", b"exclude"))
    return read_addresses(file, config_id="a", unreadable=[])


def _edit(data: bytes) -> object:
    file = directory() / "edited"
    file.write_bytes(data)
    text = read_if_present(file) or ""
    return set_setting(text, "a.b.c", "d"), set_key(text, "a", "b", ["x"]), set_key(text, "a", "f", 2)
