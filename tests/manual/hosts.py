"""Hosts on which the commands of the manual are typed as they stand there.

Each has a name, /etc, /run, /var/lib and /srv of its own. All share one loopback interface that leads
nowhere else, so that each is told which address is its own. What is real: every gossipsa command, the
daemons, and what they say to each other. What stands in: systemd, apt, ssh and swanctl; and the daemons have
the in-memory kernel. The commands run as root on this machine, so `check_command` limits what they may be.
"""

import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

_COPIED = ("passwd", "group", "nsswitch.conf", "ld.so.cache", "ld.so.conf", "ld.so.conf.d", "alternatives")
"""Of /etc: what programs need to run."""
_BINDS = {"etc": "/etc", "run": "/run", "var": "/var/lib", "srv": "/srv"}
_ALLOWED = frozenset({"gossipsa", "systemctl", "scp", "apt", "swanctl", "grep", "mv", "rm", "tar", "true"})
_TIMEOUT_S = 60
_TEXT = re.compile(r"gossipsa-(?:request|token|authority):[A-Za-z0-9+/=]+")

_SYSTEMCTL = """#!/bin/sh
case "$*" in
    "restart gossipsa.service")
        former=$(cat /run/daemon.pid 2>/dev/null) && kill "$former" && tail -f /dev/null --pid "$former"
        {python} - <<'END'
import re
from pathlib import Path
text = Path("/etc/gossipsa/gossipsa.toml").read_text()
text = re.sub(r"\\n\\[ike\\].*?(?=\\n\\[|$)", "", text, flags=re.S)
Path("/etc/gossipsa/memory.toml").write_text('ike = "none"\\nkernel = "memory"\\n' + text)
END
        # A daemon whose parent is process 1 restarts in place only if it can notify its supervisor.
        export NOTIFY_SOCKET=/run/notify
        setsid {python} -m gossipsa run --config /etc/gossipsa/memory.toml >>/srv/log 2>&1 </dev/null &
        echo $! >/run/daemon.pid ;;
    "is-active "*) exit 3 ;;
esac
"""
_SCP = """#!/bin/sh
host=${{2%%:*}}
cp "$1" "{hosts}/${{host#*@}}/srv/${{2#*:}}"
"""
_GOSSIPSA = """#!/bin/sh
case "$1 $2 $*" in
    "init "* | "enrol "*) set -- "$@" --listen "$ADDRESS" ;;
    "authority rotate "*--successor*)
        set -- "$@" --passphrase-file /srv/pass --successor-passphrase-file /srv/pass ;;
    "authority show "*) ;;
    "authority "*) set -- "$@" --passphrase-file /srv/pass ;;
esac
exec {python} -m gossipsa "$@"
"""


def check_command(command: str) -> None:
    """Raise ValueError unless a command line has only listed programs, and paths that belong to its host."""
    if re.search(r"[`$(){}\n]", command):
        raise ValueError(f"substitutions and groups are not allowed: {command}")
    words = shlex.shlex(command, posix=True, punctuation_chars=True)
    words.whitespace_split, words.commenters = True, ""
    own = tuple(f"{place}/" for place in _BINDS.values())
    is_program = True
    for word in words:
        if is_program and word not in _ALLOWED:
            raise ValueError(f"the program {word} is not allowed: {command}")
        path = word.rpartition("=")[2]
        if ".." in path.split("/") or (path.startswith(("/", "~")) and not path.startswith(own)):
            raise ValueError(f"the path {path} is not allowed: {command}")
        is_program = word.startswith((";", "&", "|"))


class Hosts:
    """The machines of one mesh. Used as a context: at its end all of them are gone."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._addresses: dict[str, str] = {}
        self._texts: dict[str, str] = {}
        """What was printed last of each kind, to be pasted for its `...`."""
        self._programs = directory / "bin"
        self._network: subprocess.Popen[bytes]

    def __enter__(self) -> Hosts:
        self._programs.mkdir()
        names = {"python": sys.executable, "hosts": self._directory}
        programs = {"systemctl": _SYSTEMCTL, "scp": _SCP, "gossipsa": _GOSSIPSA}
        programs |= dict.fromkeys(("apt", "swanctl"), "#!/bin/sh\n")
        for name, text in programs.items():
            (self._programs / name).write_text(text.format(**names))
            (self._programs / name).chmod(0o755)
        up = "ip link set lo up; echo; exec sleep 600"
        self._network = subprocess.Popen(
            ["unshare", "--net", "--pid", "--fork", "--kill-child", "sh", "-c", up], stdout=subprocess.PIPE
        )
        assert self._network.stdout is not None
        self._network.stdout.readline()
        return self

    def __exit__(self, *error: object) -> None:
        for file in self._directory.glob("*/run/daemon.pid"):
            subprocess.run(["kill", "-KILL", file.read_text().strip()], check=False, capture_output=True)
        self._network.kill()
        self._network.wait()

    def type(self, host: str, command: str) -> subprocess.CompletedProcess[str]:
        """Types a command, with texts pasted for `gossipsa-token:...` and the like."""
        check_command(command)
        for kind, text in self._texts.items():
            command = command.replace(f"{kind}:...", text)
        home = self._directory / host
        if host not in self._addresses:
            self._install(host, home)
        binds = "; ".join(f"mount --bind {home / name} {place}" for name, place in _BINDS.items())
        script = f'{binds}; hostname {host}; cd /srv; exec sh -c "$0"'
        network = f"--net=/proc/{self._network.pid}/ns/net"
        done = subprocess.run(
            ["nsenter", network, "unshare", "--mount", "--uts", "sh", "-ec", script, command],
            env={
                **os.environ,
                "PATH": f"{self._programs}:{os.environ['PATH']}",
                "PYTHONPATH": str(Path(__file__).parents[2]),
                "ADDRESS": self._addresses[host],
                "HOME": "/srv",
                "STRONGSWAN_CONF": "/etc/strongswan.conf",
            },
            capture_output=True,
            text=True,
            timeout=_TIMEOUT_S,
            check=False,
        )
        for text in _TEXT.findall(done.stderr + done.stdout):
            self._texts[text.partition(":")[0]] = text
        return done

    def _install(self, host: str, home: Path) -> None:
        number = len(self._addresses) + 1
        self._addresses[host] = f"192.0.2.{number}0"
        address = ["ip", "address", "add", f"{self._addresses[host]}/32", "dev", "lo"]
        subprocess.run(["nsenter", f"--net=/proc/{self._network.pid}/ns/net", *address], check=True)
        for name in _BINDS:
            (home / name).mkdir(parents=True)
        (home / "run/systemd/system").mkdir(parents=True)
        (home / "srv/pass").write_text("correct horse battery staple\n")
        for name in _COPIED:
            source = Path("/etc") / name
            if source.is_dir():
                shutil.copytree(source, home / "etc" / name, symlinks=True)
            elif source.exists():
                shutil.copy2(source, home / "etc" / name)
