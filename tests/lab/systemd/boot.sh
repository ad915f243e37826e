#!/bin/sh
# Runs systemd with the units of examples/ in namespaces of its own, and a check as one of its services.
# Arguments: the repository; the directory of the gateway's files, which gets the findings; and the check, by default
# check.sh.
set -e
if [ $$ != 1 ]; then
    unshare --pid --fork --mount --cgroup --mount-proc --kill-child sh "$0" "$@"
    exit
fi
repository=$1 gateway=$2 units=/etc/systemd/system check=${3:-check.sh}

keep() { # a copy of a directory that can be written
    mkdir -p "$LAB_SCRATCH/kept" && cp -a "$@" "$LAB_SCRATCH/kept/"
}
keep /etc/passwd /etc/group /etc/nsswitch.conf /etc/alternatives /etc/ld.so.cache /etc/os-release
mount -t tmpfs etc /etc && cp -a "$LAB_SCRATCH"/kept/. /etc/
mount -t tmpfs var /var && mkdir -p /var/lib /var/log
mount -t tmpfs bin /usr/local/bin && mkdir /usr/local/bin/lab
# The services may not see /tmp or a home directory, so Python and its libraries need other paths.
mkdir /usr/local/bin/python /usr/local/bin/libraries
mount --bind "$("$PYTHON" -c 'import trio; print(trio.__path__[0])')/.." /usr/local/bin/libraries
mount --bind "${PYTHON%/bin/*}" /usr/local/bin/python
PYTHON=/usr/local/bin/python/bin/python3
paths=/usr/local/bin/lab:/usr/local/bin/libraries
case $check in *.py) interpreter="$PYTHON -u" ;; *) interpreter=/bin/sh ;; esac
# With their times, so that the compiled files stay valid.
cp -r --preserve=timestamps "$repository/gossipsa" "$repository"/tests/lab/systemd/* /usr/local/bin/lab/
cat > /usr/local/bin/gossipsa <<END
#!/bin/sh
PYTHONPATH=$paths exec $PYTHON -m gossipsa "\$@"
END
chmod +x /usr/local/bin/gossipsa
mkdir -p $units /etc/gossipsa && cp "$repository"/examples/*.service "$repository"/examples/*.socket $units
cp "$gateway"/*.toml "$gateway"/trust "$gateway"/*.key "$gateway"/*.identity /etc/gossipsa/
: > /etc/machine-id

# Of the rest of a system only what these units name.
for target in sysinit basic sockets network-online multi-user shutdown; do
    printf '[Unit]\nDefaultDependencies=no\n' > $units/$target.target
done
cat > $units/lab.target <<END
[Unit]
DefaultDependencies=no
Wants=check.service
END
cat > $units/check.service <<END
[Unit]
DefaultDependencies=no
[Service]
Type=oneshot
Environment=PATH=$PATH PYTHONPATH=$paths
ExecStart=$interpreter /usr/local/bin/lab/$check $gateway
ExecStopPost=/bin/systemctl exit --force --force
StandardOutput=file:$gateway/check.log
StandardError=inherit
END
mkdir $units/gossipsa.service.d
cat > $units/gossipsa.service.d/lab.conf <<END
[Service]
Environment=PYTHONDONTWRITEBYTECODE=1
StandardError=append:/var/log/gossipsa.log
WatchdogSec=5s
END

# Private directories of services are made in /tmp. What is shared with us is there too.
mkdir /run/findings && mount --bind "$gateway" /run/findings
mount -t tmpfs tmp /tmp && mkdir -p "$gateway" && mount --bind /run/findings "$gateway"
mkdir /var/tmp

mount -t cgroup2 cgroup2 /sys/fs/cgroup
export container=lab SYSTEMD_UNIT_PATH=$units
exec /lib/systemd/systemd --system --unit=lab.target --log-target=console --show-status=no
