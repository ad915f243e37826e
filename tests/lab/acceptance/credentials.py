"""The gateways' certificates and user accounts, where each way of configuring strongSwan has them."""

from collections.abc import Iterable

from tests.lab.acceptance.clients import SERVER_ID, User
from tests.lab.acceptance.gateway import Gateway
from tests.lab.certificates import CertificateAuthority


def for_swanctl(gateway: Gateway, authority: CertificateAuthority, users: Iterable[User]) -> None:
    authority.trust(gateway.path("/etc/swanctl"))
    authority.issue(gateway.path("/etc/swanctl"), SERVER_ID)
    add_accounts(gateway, users)


def add_accounts(gateway: Gateway, users: Iterable[User]) -> None:
    secrets = "".join(
        f"    {'eap' if user.has_virtual_ip else 'ike'}-{user.name} {{\n"
        f"        id = {user.name}\n        secret = {user.secret}\n    }}\n"
        for user in users
    )
    gateway.write("/etc/swanctl/conf.d/secrets.conf", f"secrets {{\n{secrets}}}\n")


def for_ipsec_conf(gateway: Gateway, authority: CertificateAuthority, users: Iterable[User]) -> None:
    directory = gateway.path("/etc/ipsec.d")
    for name, target in (("x509", "certs"), ("x509ca", "cacerts")):
        (directory / name).symlink_to(target)
    authority.trust(directory)
    authority.issue(directory, SERVER_ID)
    secrets = "".join(f'{user.name} : EAP "{user.secret}"\n' for user in users)
    gateway.write("/etc/ipsec.secrets", f": ECDSA {SERVER_ID}.pem\n{secrets}")
