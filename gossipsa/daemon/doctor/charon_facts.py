"""Facts about a running charon, from VICI and its configuration files. Secrets are only counted."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime
from pathlib import Path

import trio
lazy from cryptography import exceptions, x509

from gossipsa.backends.strongswan.errors import CharonRefusedError, CharonUnavailableError
from gossipsa.backends.strongswan.files.charon_configuration import (
    CharonConfiguration,
    Source,
    read_charon_configuration,
)
from gossipsa.backends.strongswan.files.configuration_file import find_file, included_files, text_of
from gossipsa.backends.strongswan.files.ipsec_conf import parse_lines
from gossipsa.backends.strongswan.files.pool_listing import Pool, list_pools
from gossipsa.backends.strongswan.ha.lease_messages import CONNECTION as LEASE_CONNECTION
from gossipsa.backends.strongswan.vici.sa_listing import ListedConnection, connections_in, ike_sas_in
from gossipsa.backends.strongswan.vici.vici import ViciCommands, message_of
from gossipsa.backends.strongswan.vici.vici_codec import ViciMessage, subsections, text
from gossipsa.identifiers import IpAddress
from gossipsa.ikev2.identity_text import comparable, identity_text
from gossipsa.ipsec.security_association import Identity

VICI_PATHS = (Path("/run/charon.vici"), Path("/var/run/charon.vici"), Path("/run/strongswan/charon.vici"))
"""Where distributions put the VICI socket."""
_HA = "charon.plugins.ha."
_ID_DN = 9
_EAP_TLS = ("TLS", "EAP_TLS")
_INCLUDES_MAX = 3
_TIMEOUT_NS = 5 * 10**9
_SHARED_KEY, _PUBLIC_KEY = "pre-shared key", "public key"


@dataclass(frozen=True, slots=True, kw_only=True)
class Certificate:
    """A certificate that charon has loaded."""

    subject: str
    ends: datetime | None
    """When it expires, in UTC; None if the certificate could not be parsed."""
    has_private_key: bool
    issuer: str = ""
    begins: datetime | None = None
    names: tuple[str, ...] = ()
    """Its subjectAltNames, in lower case."""
    key: str = ""
    """Its subjectKeyIdentifier in hexadecimal, or else the hash of its key, if that is of a known type."""
    issuer_key: str = ""
    """Its authorityKeyIdentifier in hexadecimal, if it has one."""
    has_revocation_url: bool = False
    """True if it names a CRL distribution point or an OCSP responder."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Crl:
    """A certificate revocation list that charon has loaded or fetched. The times are in UTC."""

    issuer: str
    issuer_key: str
    begins: datetime
    ends: datetime


@dataclass(frozen=True, slots=True, kw_only=True)
class ConnectionFacts:
    """A loaded connection, and how its two ends authenticate."""

    listed: ListedConnection
    needs_shared_key: bool
    needs_private_key: bool
    local_identity: str = ""
    """The gateway's IKE identity; empty if charon uses its address."""
    reauth_s: int = 0
    """After how long clients must reauthenticate; 0 for never."""
    remote_addresses: tuple[str, ...] = ()
    """As configured: addresses, names, networks or %any."""
    local_certificates: tuple[str, ...] = ()
    """The subjects of the gateway's certificates."""
    needs_passwords: bool = False
    """True if charon itself checks its users' passwords, with EAP-MSCHAPv2 or EAP-MD5."""
    eap_methods: tuple[str, ...] = ()
    """Those of both ends, such as `mschapv2`."""
    begins_eap_locally: bool = False
    """True if charon answers a stranger's EAP login with its certificate, and asks no AAA server for that."""
    presented: Certificate | None = None
    """The certificate in that answer, if charon was asked."""
    needs_revocation: bool = False
    """True if it accepts a client's certificate only with current revocation information."""
    remote_trust: tuple[str, ...] = ()
    """The subjects of the authorities or certificates to which it limits its clients."""

    @property
    def is_shunt(self) -> bool:
        """True if it only passes or drops traffic, and so has no clients."""
        modes = {child.mode for child in self.listed.children.values()}
        return bool(modes) and modes <= {"PASS", "DROP"}


@dataclass(frozen=True, slots=True, kw_only=True)
class CharonFacts:
    """A snapshot of one charon."""

    vici_path: Path
    version: str
    plugins: frozenset[str]
    ike_sas: int
    connections: dict[str, ConnectionFacts] = field(default_factory=dict)
    pools: dict[str, Pool] = field(default_factory=dict)
    """Only the pools that VICI lists, which swanctl loaded. `all_pools` has those of every source."""
    full_pools: tuple[str, ...] = ()
    certificates: tuple[Certificate, ...] = ()
    shared_keys: int = 0
    private_keys: int = 0
    algorithms: frozenset[str] = frozenset()
    daemon: str = "charon"
    """`charon` or `charon-systemd`: also the section of strongswan.conf that it reads first."""
    configuration: CharonConfiguration = field(default_factory=CharonConfiguration)
    """Its files, reduced to the connections that are loaded. `read_charon` leaves this empty."""
    changed_settings: frozenset[str] = frozenset()
    """Settings of the `ha` plugin whose file was modified after charon started."""
    crls: tuple[Crl, ...] = ()
    unreadable_crls: int = 0
    authorities_with_url: frozenset[str] = frozenset()
    """The `comparable` subjects of those that have `crl_uris` or `ocsp_uris`. Read only if there are CRLs."""
    has_ca_section_with_url: bool = False
    """True if ipsec.conf has such a URL, which VICI does not list. Read only if there are CRLs."""

    @property
    def has_known_settings(self) -> bool:
        """True if strongswan.conf was found, and can be the one that this charon has read."""
        files = self.configuration
        return files.file is not None and (not self.has_ha or f"{_HA}local" in files.settings)

    @property
    def unexplained_connections(self) -> tuple[str, ...]:
        """The loaded connections that none of the files defines."""
        known = self.configuration.connections
        return tuple(
            name for name, each in sorted(self.connections.items()) if name not in known and not each.is_shunt
        )

    def is_from_ipsec_conf(self, connection: str) -> bool:
        """True if ipsec.conf defines the connection."""
        known = self.configuration.connections.get(connection)
        return known is not None and known.source is Source.IPSEC_CONF

    @property
    def all_pools(self) -> tuple[Pool, ...]:
        """Every pool, whatever its source, with the connections that use it."""
        return list_pools(self.configuration, loaded=self.pools)

    @property
    def has_ha(self) -> bool:
        """True if the plugin `ha` is running, which requires its settings."""
        return "ha" in self.plugins


def find_charon(paths: Sequence[Path] = VICI_PATHS) -> CharonFacts:
    """Query the first charon that answers, and read its files. Raises CharonUnavailableError."""
    complaints = []
    for path in paths:
        try:
            charon = trio.run(read_charon, path)
        except CharonUnavailableError as error:
            complaints.append(str(error))
            continue
        loaded = {name: tuple(each.listed.children) for name, each in charon.connections.items()}
        files = read_charon_configuration(daemon=charon.daemon)
        return replace(
            charon,
            configuration=files.reduced_to(loaded, has_stroke="stroke" in charon.plugins),
            has_ca_section_with_url=bool(charon.crls)
            and "stroke" in charon.plugins
            and _has_revocation_url(
                Path(files.settings.get("starter.config_file") or find_file().parent / "ipsec.conf")
            ),
            # charon creates the socket when it starts, after reading strongswan.conf.
            changed_settings=frozenset(
                name for name, file in files.origins.items() if name.startswith(_HA) and _is_newer(file, path)
            ),
        )
    raise CharonUnavailableError("; ".join(complaints))


async def read_charon(path: Path) -> CharonFacts:
    """Query charon over VICI. Raises CharonUnavailableError."""
    commands = ViciCommands(path, timeout_ns=_TIMEOUT_NS)
    try:
        stats = await commands.request("stats")
        connections: dict[str, ConnectionFacts] = {}
        listed: list[ViciMessage] = []
        await commands.stream(
            "list-conns", "list-conn", {}, lambda body: connections.update(_connections(message_of(body)))
        )
        await commands.stream("list-certs", "list-cert", {}, lambda body: listed.append(message_of(body)))
        crls = [_parse_crl(_data(each)) for each in listed if text(each, "type") == "X509_CRL"]
        pools = subsections(await _ask(commands, "get-pools"))
        algorithms = subsections(await _ask(commands, "get-algorithms"))
        plugins = stats.get("plugins")
        version = await commands.request("version")
        return CharonFacts(
            vici_path=path,
            version=text(version, "version"),
            daemon=text(version, "daemon") or "charon",
            plugins=frozenset(plugins if isinstance(plugins, list) else ()),
            ike_sas=_number(subsections(stats).get("ikesas", {}), "total"),
            connections=connections,
            pools={
                name: Pool(name=name, base=text(each, "base"), size=_number(each, "size"))
                for name, each in pools.items()
            },
            # charon reassigns offline leases, so only online leases fill a pool.
            full_pools=tuple(
                name for name, each in pools.items() if 0 < _number(each, "size") <= _number(each, "online")
            ),
            # Raw keys do not expire.
            certificates=tuple(
                parse_certificate(_data(each), has_private_key=text(each, "has_privkey") == "yes")
                for each in listed
                if text(each, "type") == "X509"
            ),
            crls=tuple(filter(None, crls)),
            unreadable_crls=crls.count(None),
            authorities_with_url=await _authorities_with_url(commands) if crls else frozenset(),
            shared_keys=_length(await _ask(commands, "get-shared")),
            private_keys=_length(await _ask(commands, "get-keys")),
            algorithms=frozenset(name for kind in algorithms.values() for name in kind),
        )
    finally:
        commands.close()


async def addresses_with_clients(path: Path) -> frozenset[IpAddress]:
    """The local addresses of charon's sessions. Raises CharonUnavailableError."""
    commands = ViciCommands(path, timeout_ns=_TIMEOUT_NS)
    found: set[IpAddress] = set()

    def note(body: bytes) -> None:
        for each in ike_sas_in(message_of(body)):
            # A scanner or a wrong password leaves a half-open IKE_SA.
            if each.local is not None and (each.we_initiated or each.state not in ("CREATED", "CONNECTING")):
                found.add(each.local.address)

    try:
        await commands.stream("list-sas", "list-sa", {"noblock": "yes"}, note)
    finally:
        commands.close()
    return frozenset(found)


async def _ask(commands: ViciCommands, command: str) -> ViciMessage:
    """Send a command that an older charon may not know. The answer is then empty."""
    try:
        return await commands.request(command)
    except CharonRefusedError:
        return {}


async def _authorities_with_url(commands: ViciCommands) -> frozenset[str]:
    bodies: list[bytes] = []
    await commands.stream("list-authorities", "list-authority", {}, bodies.append)
    return frozenset(
        comparable(text(each, "cacert"))
        for body in bodies
        for each in subsections(message_of(body)).values()
        if each.get("crl_uris") or each.get("ocsp_uris")
    )


def _has_revocation_url(ipsec_conf: Path, depth: int = 0) -> bool:
    for line in parse_lines(text_of(ipsec_conf, {})):
        if line.value and line.words[0].startswith(("crluri", "ocspuri")):
            return True
        if line.words[0] == "include" and line.words[1:] and depth < _INCLUDES_MAX:
            included = included_files(ipsec_conf, line.words[1], {})
            if any(_has_revocation_url(each, depth + 1) for each in included if each != ipsec_conf):
                return True
    return False


def _connections(message: ViciMessage) -> Iterator[tuple[str, ConnectionFacts]]:
    sections = subsections(message)
    for name, listed in connections_in(message):
        if name == LEASE_CONNECTION:
            continue
        rounds = subsections(sections[name])
        remotes = sections[name].get("remote_addrs")
        certificates = rounds.get("local-1", {}).get("certs")
        classes = {
            end: {text(each, "class") for round_, each in rounds.items() if round_.startswith(end)}
            for end in ("local", "remote")
        }
        methods = {key: text(each, "eap-type").removeprefix("EAP_").lower() for key, each in rounds.items()}
        first = next((key for key in rounds if key.startswith("remote")), "")
        strict = [each for key, each in rounds.items() if key.startswith("remote") and _is_strict(each)]
        facts = ConnectionFacts(
            needs_revocation=bool(strict),
            remote_trust=tuple(subject for each in strict for subject in _trusted(each)),
            eap_methods=tuple(dict.fromkeys(filter(None, methods.values()))),
            begins_eap_locally=bool(methods.get(first))
            and (methods[first] != "radius" or text(rounds[first], "eap_id") == "%any"),
            listed=listed,
            needs_shared_key=_SHARED_KEY in classes["local"] | classes["remote"],
            needs_private_key=_PUBLIC_KEY in classes["local"],
            needs_passwords=any(
                text(each, "eap-type").removeprefix("EAP_") in ("MSCHAPV2", "MD5")
                for round_, each in rounds.items()
                if round_.startswith("remote")
            ),
            local_identity=text(rounds.get("local-1", {}), "id").replace("%any", ""),
            local_certificates=tuple(certificates) if isinstance(certificates, list) else (),
            reauth_s=_number(sections[name], "reauth_time"),
            remote_addresses=tuple(remotes) if isinstance(remotes, list) else (),
        )
        yield (
            name,
            replace(facts, needs_shared_key=False, needs_private_key=False) if facts.is_shunt else facts,
        )


def _is_strict(round_: ViciMessage) -> bool:
    """VICI lists `revocation = strict` as GOOD, and `ifuri` as SKIPPED. Neither accepts an expired CRL."""
    has_certificate = text(round_, "class") in (_PUBLIC_KEY, "any") or text(round_, "eap-type") in _EAP_TLS
    return has_certificate and text(round_, "revocation") in ("GOOD", "SKIPPED")


def _trusted(round_: ViciMessage) -> list[str]:
    found = (round_.get(key) for key in ("certs", "cacerts"))
    subjects = [subject for each in found if isinstance(each, list) for subject in each]
    return subjects or list(filter(None, [text(round_, "ca_id")]))


def _data(listed: ViciMessage) -> bytes:
    """The DER of a list-cert event."""
    return text(listed, "data").encode(errors="surrogateescape")


def parse_certificate(der: bytes, *, has_private_key: bool) -> Certificate:
    """Never raises: a malformed certificate has no subject and no dates."""
    try:
        parsed = x509.load_der_x509_certificate(der)
        subject, issuer = (
            identity_text(Identity(_ID_DN, each.public_bytes())) for each in (parsed.subject, parsed.issuer)
        )
        lists = (
            each.value for each in parsed.extensions if isinstance(each.value, x509.SubjectAlternativeName)
        )
        return Certificate(
            subject=subject,
            issuer=issuer,
            begins=parsed.not_valid_before_utc.replace(tzinfo=None),
            ends=parsed.not_valid_after_utc.replace(tzinfo=None),
            names=tuple(str(name.value).lower() for each in lists for name in each),
            has_private_key=has_private_key,
            key=_own_key(parsed),
            issuer_key=_issuer_key(parsed.extensions),
            has_revocation_url=any(
                isinstance(each.value, x509.CRLDistributionPoints)
                or (
                    isinstance(each.value, x509.AuthorityInformationAccess)
                    and any(it.access_method == x509.OID_OCSP for it in each.value)
                )
                for each in parsed.extensions
            ),
        )
    except (
        ValueError,
        TypeError,
        x509.InvalidVersion,
        x509.DuplicateExtension,
        x509.UnsupportedGeneralNameType,
    ):
        return Certificate(subject="", ends=None, has_private_key=has_private_key)


def _parse_crl(der: bytes) -> Crl | None:
    """None for a CRL that is malformed, or has no date for the next one."""
    with suppress(
        ValueError, TypeError, x509.InvalidVersion, x509.DuplicateExtension, x509.UnsupportedGeneralNameType
    ):
        parsed = x509.load_der_x509_crl(der)
        if parsed.next_update_utc is not None:
            return Crl(
                issuer=identity_text(Identity(_ID_DN, parsed.issuer.public_bytes())),
                issuer_key=_issuer_key(parsed.extensions),
                begins=parsed.last_update_utc.replace(tzinfo=None),
                ends=parsed.next_update_utc.replace(tzinfo=None),
            )
    return None


def _own_key(certificate: x509.Certificate) -> str:
    with suppress(x509.ExtensionNotFound):
        return certificate.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value.digest.hex()
    with suppress(ValueError, exceptions.UnsupportedAlgorithm):
        return x509.SubjectKeyIdentifier.from_public_key(certificate.public_key()).digest.hex()
    return ""


def _issuer_key(extensions: x509.Extensions) -> str:
    with suppress(x509.ExtensionNotFound):
        return (
            extensions.get_extension_for_class(x509.AuthorityKeyIdentifier).value.key_identifier or b""
        ).hex()
    return ""


def _is_newer(file: Path, other: Path) -> bool:
    try:
        return file.stat().st_mtime_ns > other.stat().st_mtime_ns
    except OSError:
        return False


def _number(section: ViciMessage, key: str) -> int:
    number = text(section, key)
    return int(number) if number.isdecimal() else 0


def _length(message: ViciMessage) -> int:
    keys = message.get("keys")
    return len(keys) if isinstance(keys, list) else 0
