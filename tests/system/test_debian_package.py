"""The Debian packages on the systems that they are for: installed, used, upgraded and purged.

Each system is seen through an overlay, so that it has nothing of it afterwards.
"""

import subprocess
from pathlib import Path

import pytest

from tests.lab import systems
from tests.lab.acceptance.job import build_package

SCRIPT = """
set -e
cd "$1" && mkdir upper work root
mount -t overlay overlay -o lowerdir="$2",upperdir=upper,workdir=work root
cp package.deb client.deb root/root/
mount -t proc proc root/proc
ip link set lo up
exec chroot root env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root sh -e <<'END'
cd /root
# The lab's systems lack nftables, which only the running daemon uses.
dpkg -i --ignore-depends=nftables package.deb
gossipsa --version
gossipsa-python -m venv --system-site-packages environment
environment/bin/python -c 'import gossipsa.api, pip, sqlite3, ssl; "".encode("gbk")' &&
    test -f "$(environment/bin/python -c 'import sysconfig as s; print(s.get_path("include"))')/Python.h" &&
    echo "usable by programs"
sed -n 's/^  \\//\\//p' /usr/share/doc/gossipsa/copyright | xargs ls > /dev/null
echo "licensed:" $(grep -Eo '^(python|openssl|trio) ' /usr/share/doc/gossipsa/copyright)
echo "enabled:" $(find /etc/systemd/system -name 'gossipsa*' -printf '%f\\n' | sort)

# As the manual says, with the authority here too.
mkdir authority && cd authority
gossipsa authority init --mesh example --no-passphrase
request=$(gossipsa init --name amsterdam --listen 127.0.0.1)
gossipsa join "$(gossipsa authority admit "$request")"
cd ..
gossipsa check
sha256sum /etc/gossipsa/* > before

dpkg -i --ignore-depends=nftables package.deb
sha256sum --quiet -c before && echo "kept over the upgrade"
ls /usr/lib/gossipsa/gossipsa/__pycache__ | grep -q pyc && echo "compiled"

settings=/etc/strongswan.d/gossipsa.conf
link='charon {\\n plugins {\\n ha {\\n remote = 127.0.0.1\\n }\\n }\\n}\\n'
printf "$link" | tee $settings > /etc/strongswan.d/own.conf
pool='charon {\\n plugins {\\n ha {\\n pools {\\n staff = 10.99.0.0/24\\n }\\n }\\n }\\n}\\n'
printf "$pool" >> $settings
sha256sum /etc/strongswan.d/*.conf > linked
dpkg -r gossipsa
grep -q 'remote = 127' /etc/strongswan.d/*.conf || echo "link disabled"
dpkg -i --ignore-depends=nftables package.deb
sha256sum --quiet -c linked && echo "link restored"

echo 'raise ImportError' > /usr/lib/gossipsa/gossipsa/__init__.py
dpkg -r gossipsa || echo "not removed while charon would send keys"
rm /etc/strongswan.d/own.conf
dpkg -r gossipsa
[ -e $settings ] || echo "removed although it cannot run"
sha256sum --quiet -c before && echo "kept when removed"
mkdir /etc/gossipsa/backup
touch /etc/gossipsa/backup/swanctl.conf /etc/gossipsa/shared-pools /etc/gossipsa/aws.toml
dpkg -P gossipsa
echo "kept when purged:" $(find /etc/gossipsa -type f -printf '%f\\n' | sort)
rm -r /etc/gossipsa

dpkg -i client.deb
gossipsa client --help > /dev/null
gossipsa completion bash > /dev/null
echo "units of a client:" $(ls /usr/lib/systemd/system | grep gossipsa)
dpkg -P gossipsa-client
find /etc /usr /var -xdev -name '*gossipsa*' -not -path '/usr/local/*' | sed 's/^/left behind: /'
END
"""


@pytest.mark.lab
@pytest.mark.long
@pytest.mark.parametrize("name", systems.chosen(on_both=True))
def test_package_is_installed_upgraded_and_purged(name: str, tmp_path: Path) -> None:
    system = systems.system(name)
    build_package(system, tmp_path)
    for pattern, short in (("gossipsa_*.deb", "package.deb"), ("gossipsa-client_*.deb", "client.deb")):
        (package,) = tmp_path.glob(pattern)
        package.rename(tmp_path / short)

    # An overlay's own directories cannot be on another one, as they would be in a container.
    lower = Path("/") if system.root is None else system.root.path
    mount = f'mount -t tmpfs tmpfs "$1" && cp "$3"/*.deb "$1"\n{SCRIPT}'
    place = tmp_path / "place"
    place.mkdir()
    command = ["unshare", "--mount", "--net", "sh", "-c", mount, "sh", place, lower, tmp_path]
    done = subprocess.run(command, capture_output=True, text=True, check=False)

    said = done.stdout.splitlines()
    assert done.returncode == 0, done.stdout + done.stderr
    for line in (
        "kept over the upgrade",
        "compiled",
        "usable by programs",
        "licensed: openssl python trio",
        "enabled: gossipsa-ha-guard.service gossipsa.socket",
        "not removed while charon would send keys",
        "link disabled",
        "link restored",
        "removed although it cannot run",
        "kept when removed",
        "kept when purged: aws.toml gossipsa.conf.disabled gossipsa.toml shared-pools swanctl.conf",
        "units of a client: gossipsa-client.service",
    ):
        assert line in said, done.stdout + done.stderr
    assert [line for line in said if line.startswith("left behind")] == []
    assert any("amsterdam, in mesh example" in line for line in said)
