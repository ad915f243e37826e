"""Checks that clients could log in: each connection's certificate, and its EAP methods. No IO."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from fnmatch import fnmatchcase
from itertools import permutations

from gossipsa.daemon.doctor.charon_facts import Certificate, CharonFacts, ConnectionFacts
from gossipsa.daemon.doctor.remedies import RESTART_CHARON
from gossipsa.daemon.finding_codes import Code, acknowledgement
from gossipsa.findings import Check, ConnectionDigest, Finding, GatewayDigest, named, problem, warning
from gossipsa.ikev2.identity_text import comparable, spellings

_SOON = timedelta(days=30)
_EAP_METHODS = ("aka", "dynamic", "gtc", "md5", "mschapv2", "peap", "radius", "sim", "tls", "ttls")
"""Each is in the plugin of its name."""
_SELF_SIGNED = "itself"


def check_logins(charon: CharonFacts, now: datetime, *, ignored: Collection[str]) -> Iterator[Finding]:
    """`ignored` is the setting `[drift] ignore`. It never hides a certificate's dates."""
    reload = "ipsec restart" if charon.configuration.uses_ipsec_conf else "swanctl --load-all --clear"
    found: list[Finding] = []
    used: set[str] = set()
    for name, connection in sorted(charon.connections.items()):
        possible = [connection.presented] if connection.presented else candidates(charon, connection)
        chain = chain_of(charon, possible[-1]) if possible else []
        used.update(each.subject for each in chain)
        found += _check_dates(charon, chain, now, reload)
        if not any(fnmatchcase(f"connection {name}: login", each) for each in ignored):
            found += _check_methods(charon, name, connection)
            if possible:
                found += _check_name(name, connection, possible)
        if is_in_doubt(possible, now):
            cause = (
                f"{_dated(possible[0], now)}, and charon also has a later one. Not checked: which is in use"
            )
            found.append(warning(Check.CERTIFICATES, cause, f"run `{reload}`", code=Code.UNCERTAIN))
    yield from dict.fromkeys(found)
    others = [
        each for each in _latest(charon).values() if each.subject not in used and _ends(each) - now <= _SOON
    ]
    if others:
        yield warning(
            Check.CERTIFICATES,
            "certificates that no connection presents: "
            + named(f"{it.subject!r} {_when(it, now)}" for it in others),
            "renew those that peers still use, and remove the others",
        )


def candidates(charon: CharonFacts, connection: ConnectionFacts) -> list[Certificate]:
    """The certificates that a connection may present, in the order in which they expire."""
    own = [each for each in charon.certificates if each.has_private_key and each.ends]
    if subjects := set(map(comparable, connection.local_certificates)):
        return sorted((it for it in own if subjects & spellings(it.subject)), key=_ends)
    # charon then looks for one with the identity, and lists them in the order of that search.
    matching = [each for each in own if _has_name(each, connection.local_identity)]
    return matching[:1] if connection.needs_private_key else []


def is_in_doubt(possible: Sequence[Certificate], now: datetime) -> bool:
    """True if it matters which of a connection's candidates is in use."""
    return bool(possible) and _ends(possible[0]) < _ends(possible[-1]) and _ends(possible[0]) - now <= _SOON


def authority_of(charon: CharonFacts, connection: ConnectionFacts) -> str:
    """`ConnectionDigest.authority`."""
    if not (possible := candidates(charon, connection)):
        return ""
    own = connection.presented or possible[-1]
    return _SELF_SIGNED if own.issuer == own.subject else chain_of(charon, own)[-1].issuer


def authority_key_of(charon: CharonFacts, connection: ConnectionFacts) -> str:
    """`ConnectionDigest.authority_key`. It is the same whether or not the root's certificate is loaded."""
    if not (possible := candidates(charon, connection)):
        return ""
    chain = chain_of(charon, connection.presented or possible[-1])
    issued = [each for each in chain if each.issuer != each.subject]
    return issued[-1].issuer_key if issued else chain[0].key


def compare_authorities(gateways: Mapping[str, GatewayDigest]) -> Iterator[Finding]:
    """Clients may trust several authorities. But none vouches for a certificate that has signed itself."""
    found = {}
    for (name, ours), (other, theirs) in permutations(sorted(gateways.items()), 2):
        for connection in sorted(ours.connections.keys() & theirs.connections.keys()):
            own, reference = ours.connections[connection], theirs.connections[connection]
            item = f"connection {connection}: issuer"
            if own.local_identity != reference.local_identity or ours.ignores(item) or theirs.ignores(item):
                continue
            if issuers := _different_issuers(own, reference):
                is_certain = own.authority == _SELF_SIGNED != reference.authority
                found[name, own.authority] = (problem if is_certain else warning)(
                    Check.CERTIFICATES,
                    f"the certificate of connection {connection!r} is issued by {issuers[0]}, and that "
                    f"of {other} by {issuers[1]}: clients that trust only the latter cannot log in",
                    f"use one authority, and install its intermediate certificates. {acknowledgement(item)}",
                    gateway=name,
                    code=Code.UNCERTAIN,
                )
    yield from found.values()


def _different_issuers(own: ConnectionDigest, reference: ConnectionDigest) -> list[str]:
    """Describe both issuers, if they differ. An authority that was created twice differs only in its key."""
    if not own.authority or not reference.authority:
        return []
    if own.authority != reference.authority:
        return [] if reference.authority == _SELF_SIGNED else [own.authority, reference.authority]
    if own.authority_key and reference.authority_key not in ("", own.authority_key):
        return [f"{each.authority} (key ID {each.authority_key[:8]})" for each in (own, reference)]
    return []


def _check_methods(charon: CharonFacts, name: str, connection: ConnectionFacts) -> Iterator[Finding]:
    for method in connection.eap_methods:
        if method in _EAP_METHODS and f"eap-{method}" not in charon.plugins:
            yield problem(
                Check.CONNECTIONS,
                f"connection {name!r} needs the plugin eap-{method}, which is not loaded: logins fail",
                "install it (Debian: libcharon-extauth-plugins or libcharon-extra-plugins), and "
                f"{RESTART_CHARON}. {acknowledgement(f'connection {name}: login')}",
            )


def _check_dates(
    charon: CharonFacts, chain: Sequence[Certificate], now: datetime, reload: str
) -> Iterator[Finding]:
    for each in chain:
        if each.begins is not None and now < each.begins:
            cause = f"certificate {each.subject!r} is not valid before {each.begins:%Y-%m-%d %H:%M} UTC"
            yield problem(Check.CERTIFICATES, cause, "check the clocks of this host and of the issuer")
        elif _ends(each) - now <= _SOON:
            is_renewed = _ends(_latest(charon)[each.subject]) > _ends(each)
            yield (problem if _ends(each) <= now else warning)(
                Check.CERTIFICATES,
                f"{_dated(each, now, is_authority=each is not chain[0])}: "
                "clients reject an expired certificate",
                f"its renewal is loaded, but not in use: run `{reload}`"
                if is_renewed
                else f"renew it on every gateway, and run `{reload}`",
            )


def _check_name(name: str, connection: ConnectionFacts, possible: Sequence[Certificate]) -> Iterator[Finding]:
    identity, latest = connection.local_identity, possible[-1]
    if not identity or _has_name(latest, identity):
        return
    # Some clients accept a common name or a wildcard. An identity without a dot may be a key ID.
    may_work = (
        "." not in identity
        or f"cn={identity}".lower() in latest.subject.lower().split(", ")
        or any(fnmatchcase(identity.lower(), each) for each in latest.names)
    )
    yield (warning if may_work else problem)(
        Check.CERTIFICATES,
        f"connection {name!r} has the identity {identity!r}, but its certificate is for "
        f"{named(latest.names or [latest.subject])}: {'some ' * may_work}clients reject it",
        f"issue one with that subjectAltName. {acknowledgement(f'connection {name}: login')}",
    )


def _has_name(certificate: Certificate, identity: str) -> bool:
    return comparable(identity) in (*certificate.names, *spellings(certificate.subject))


def chain_of(charon: CharonFacts, certificate: Certificate) -> list[Certificate]:
    """A certificate and its loaded authorities."""
    chain, others = [certificate], _latest(charon)
    others.pop(certificate.subject, None)
    while chain[-1].issuer in others:
        chain.append(others.pop(chain[-1].issuer))
    return chain


def _latest(charon: CharonFacts) -> dict[str, Certificate]:
    return {each.subject: each for each in sorted(charon.certificates, key=_ends) if each.ends}


def _ends(certificate: Certificate) -> datetime:
    return certificate.ends or datetime.max


def _when(certificate: Certificate, now: datetime) -> str:
    return f"{'expired' if _ends(certificate) <= now else 'expires'} on {_ends(certificate):%Y-%m-%d}"


def _dated(certificate: Certificate, now: datetime, *, is_authority: bool = False) -> str:
    whose = "this gateway's CA" if is_authority else "this gateway"
    return f"certificate {certificate.subject!r} of {whose} {_when(certificate, now)}"
