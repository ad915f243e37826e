"""Disk images of gateways without gossipsa: Debian with systemd, strongSwan and routing daemons."""

from tests.lab.debian_root import DebianRoot
from tests.lab.systems import System

CHARON_SYSTEMD = "charon-systemd"
STARTER = "strongswan-charon"
FRESH = "fresh"
"""No strongSwan package is installed."""
UPGRADABLE = "upgradable"
"""Has charon-systemd, and the packages for its upgrade to Debian 13 in `NEXT_RELEASE`."""
NEXT_RELEASE = "/srv/next"

_COMMON = (
    *("systemd", "systemd-sysv", "python3", "iproute2", "iptables", "iptables-persistent", "procps"),
    *("libstrongswan-standard-plugins", "libcharon-extauth-plugins", "keepalived", "bird2", "frr"),
)

_INDEX = """\
for file in *.deb; do
    dpkg-deb --field "$file"
    printf 'Filename: ./%s\\nSize: %s\\nSHA256: %s\\n\\n' "$file" "$(stat -c %s "$file")" \\
        "$(sha256sum < "$file" | cut -d' ' -f1)"
done > Packages"""

# The lab has no network, so apt gets a local repository. It offers both IKE daemons: a package of ours
# with the wrong relations would replace the running one, as it would on a real gateway.
_SCRIPT = f"""
mkdir -p /srv/repository && cd /srv/repository
apt-get -q install -y --download-only libcharon-extra-plugins nftables strongswan-swanctl
mv /var/cache/apt/archives/*.deb .
apt-get -q download charon-systemd strongswan-charon strongswan-starter
{_INDEX}
echo 'deb [trusted=yes] file:/srv/repository ./' > /etc/apt/sources.list
apt-get -q update

# User-mode Linux has no nftables for IPv4.
update-alternatives --set iptables /usr/sbin/iptables-legacy
update-alternatives --set ip6tables /usr/sbin/ip6tables-legacy
systemctl disable bird frr keepalived
systemctl mask getty.target timers.target ldconfig.service e2scrub_reap.service systemd-logind.service
rm /usr/sbin/policy-rc.d
"""

_WITHOUT_STRONGSWAN = """
apt-get -q purge -y libstrongswan
apt-get -q install -y --download-only charon-systemd libcharon-extauth-plugins libstrongswan-standard-plugins
"""

_WITH_NEXT_RELEASE = f"""
apt-get -q purge -y --autoremove bird2 frr keepalived
apt-get clean
sed -i s/bookworm/trixie/ /etc/apt/sources.list && apt-get -q update
apt-get -q full-upgrade -y --download-only --no-install-recommends
mkdir -p {NEXT_RELEASE} && cd {NEXT_RELEASE}
mv /var/cache/apt/archives/*.deb .
{_INDEX}
sed -i s/trixie/bookworm/ /etc/apt/sources.list && apt-get -q update
cd /var/cache/apt/archives && apt-get -q download nftables
""" + _SCRIPT.replace("systemctl disable bird frr keepalived", "")


def gateway_image(system: System, ike_daemon: str) -> DebianRoot:
    """Return the image of a gateway that runs the given Debian package of charon, or none if `FRESH`."""
    base = DebianRoot(name=f"{system.name}-gateway", suite=system.suite, packages=_COMMON)
    packages, script = {
        FRESH: (("iputils-ping",), _WITHOUT_STRONGSWAN + _SCRIPT),
        UPGRADABLE: ((CHARON_SYSTEMD, "libcharon-extra-plugins", "nftables"), _WITH_NEXT_RELEASE),
    }.get(ike_daemon, ((ike_daemon,), _SCRIPT))
    return DebianRoot(
        name=f"{system.name}-{ike_daemon}",
        suite=system.suite,
        packages=packages,
        base=base,
        script=script,
    )
