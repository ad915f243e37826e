"""Checks that no CRL expires on which logins depend. No IO.

With `revocation = strict` or `ifuri`, charon refuses a certificate whose newest CRL has expired, unless it
can fetch a current one, or an OCSP response. Source: strongSwan, src/libstrongswan/plugins/revocation.
"""

from collections.abc import Iterator, Sequence
from datetime import datetime, timedelta

from gossipsa.backends.strongswan.files.configuration_file import is_enabled
from gossipsa.daemon.doctor.charon_facts import Certificate, CharonFacts, ConnectionFacts, Crl
from gossipsa.daemon.doctor.login_checks import chain_of
from gossipsa.daemon.finding_codes import Code
from gossipsa.findings import Check, Finding, Outcome, named, not_checked, problem, warning
from gossipsa.ikev2.identity_text import comparable, spellings

_LAST_PART, _SOON_MAX = 0.1, timedelta(days=30)
"""A CRL may be valid for a day or for a year, so the warning comes in the last part of its validity."""
_FETCHERS = frozenset({"curl", "soup", "files", "ldap"})


def check_crls(charon: CharonFacts, now: datetime) -> Iterator[Outcome]:
    strict = {name: each for name, each in sorted(charon.connections.items()) if each.needs_revocation}
    uses_crls = is_enabled(
        charon.configuration.settings.get("charon.plugins.revocation.enable_crl"), default=True
    )
    if not strict or not uses_crls or "revocation" not in charon.plugins:
        return
    if charon.unreadable_crls:
        yield not_checked(
            Check.CERTIFICATES,
            reason=f"the dates of {charon.unreadable_crls} of charon's CRLs could not be read",
            remedy="`swanctl --list-certs --type x509_crl` shows when they expire",
        )
    newest = {(each.issuer, each.issuer_key): each for each in sorted(charon.crls, key=lambda it: it.ends)}
    for crl in newest.values():
        if crl.ends - now > min((crl.ends - crl.begins) * _LAST_PART, _SOON_MAX):
            continue
        authorities = (
            each
            for each in charon.certificates
            if each.subject == crl.issuer and _may_be_same(each.key, crl.issuer_key)
            if each.ends is not None and each.ends > now
        )
        if (authority := next(authorities, None)) is not None:
            users = [name for name, each in strict.items() if _accepts(charon, each, authority)]
            yield from _judge(charon, crl, users, now) if users else ()


def _judge(charon: CharonFacts, crl: Crl, users: Sequence[str], now: datetime) -> Iterator[Finding]:
    is_certain = True
    if not _FETCHERS.isdisjoint(charon.plugins):
        # charon lists the certificates of its latest clients too.
        issued = [
            each
            for each in charon.certificates
            if each.issuer == crl.issuer != each.subject and _may_be_same(each.issuer_key, crl.issuer_key)
        ]
        clients = [each for each in issued if not each.has_private_key]
        saves_fetched = is_enabled(charon.configuration.settings.get("charon.cache_crls"), default=False)
        if (
            charon.has_ca_section_with_url
            or not spellings(crl.issuer).isdisjoint(charon.authorities_with_url)
            or any(each.has_revocation_url for each in clients or issued)
            or (saves_fetched and not clients)
        ):
            return
        is_certain = bool(clients)
    has_expired = crl.ends <= now
    cause = (
        f"the CRL of {crl.issuer!r} {'expired' if has_expired else 'expires'} on {crl.ends:%Y-%m-%d %H:%M} "
        f"UTC: without a current one, connection {named(map(repr, users))} refuses that authority's clients"
    )
    if not is_certain:
        cause += ". Not checked: whether their certificates name a URL for it"
    reload = "ipsec rereadcrls" if charon.configuration.uses_ipsec_conf else "swanctl --load-creds"
    yield (problem if has_expired and is_certain else warning)(
        Check.CERTIFICATES,
        cause,
        f"copy a new CRL to every gateway, and run `{reload}`",
        code=Code.UNCERTAIN if has_expired and not is_certain else "",
    )


def _accepts(charon: CharonFacts, connection: ConnectionFacts, authority: Certificate) -> bool:
    """False if the connection is limited to certificates whose chains do not include the authority."""
    wanted = set(map(comparable, connection.remote_trust))
    anchors = [each for each in charon.certificates if wanted & spellings(each.subject)]
    above = {each.subject for each in chain_of(charon, authority)}
    return not anchors or any(
        anchor.subject in above or any(each.issuer == authority.subject for each in chain_of(charon, anchor))
        for anchor in anchors
    )


def _may_be_same(key: str, other: str) -> bool:
    return key == other or not (key and other)
