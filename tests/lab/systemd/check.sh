#!/bin/sh
# Does to the units what operators and accidents do, and writes what came of it: one `name value` a line.
findings=$1/findings configuration=/etc/gossipsa/gossipsa.toml
dropins=/etc/systemd/system/gossipsa.service.d

find_out() { echo "$1 $2" >> "$findings"; echo "$(cut -d" " -f1 /proc/uptime) $1"; }
state() { systemctl show -P "$2" "$1"; }
is_port_held() { ss -Huln 'sport = :4510' | grep -q 127.0.0.1 && echo yes || echo no; }
send_ha_message() { bash -c 'echo > /dev/udp/127.0.0.1/4510'; }
until_is() { # UNIT PROPERTY VALUE
    for _ in $(seq 100); do [ "$(state "$1" "$2")" = "$3" ] && return; sleep 0.1; done
    find_out "late-$1-$2" "$(state "$1" "$2")"
}
systemctl start gossipsa.socket
send_ha_message
find_out started-by-message "$(state gossipsa ActiveState)"

# An address that comes late.
systemctl start gossipsa
until_is gossipsa SubState auto-restart
ip address add 192.0.2.1/32 dev lo
until_is gossipsa ActiveState active
find_out late-address "$(state gossipsa ActiveState)"
pid=$(state gossipsa MainPID)
find_out sockets "$(tr '\0' '\n' < "/proc/$pid/environ" | grep LISTEN_FDNAMES)"

# Longer than the watchdog waits.
systemctl reload gossipsa && find_out reload ok
cp $configuration /etc/gossipsa/good
echo 'bad = 1' > $configuration
systemctl reload gossipsa || find_out bad-reload refused
[ "$(state gossipsa MainPID)" = "$pid" ] && find_out after-bad-reload "$(state gossipsa ActiveState)"
gossipsa restart || find_out bad-restart "$(state gossipsa ActiveState)"
cp /etc/gossipsa/good $configuration

# The next process is the service from then on, with the socket, and fed the watchdog.
gossipsa restart
next=$(state gossipsa MainPID)
[ "$next" != "$pid" ] && [ ! -e "/proc/$pid" ] && find_out restart "$(state gossipsa ActiveState)"
find_out socket-after-restart "$(readlink "/proc/$next/fd/3" | cut -d: -f1)"
sleep 6
[ "$(state gossipsa MainPID)" = "$next" ] && find_out after-watchdog "$(state gossipsa ActiveState)"

gossipsa leave
until_is gossipsa ActiveState inactive
sleep 1.5
find_out after-leave "$(state gossipsa ActiveState)"

# What cannot work is not tried again.
echo 'bad = 1' > $configuration
systemctl start gossipsa
find_out bad-configuration "$(state gossipsa ExecMainStatus) $(state gossipsa SubState)"
find_out port-after-bad-configuration "$(is_port_held)"

# What may work is tried for as long as it takes.
printf '[Service]\nExecStart=\nExecStart=false\nRestartSec=50ms\n' > $dropins/failing.conf
systemctl daemon-reload
systemctl start gossipsa
for _ in $(seq 100); do [ "$(state gossipsa NRestarts)" -ge 6 ] && break; sleep 0.1; done
[ "$(state gossipsa NRestarts)" -ge 6 ] && find_out six-failures "tried again"
find_out port-after-six-failures "$(is_port_held)"

systemctl stop gossipsa
send_ha_message
send_ha_message
sleep 0.5
find_out after-stop "$(state gossipsa ActiveState)"
find_out port-after-stop "$(is_port_held)"

# The helper of clients reads the network without any right; its key teller has one, and reads none of it.
systemctl start gossipsa-client
find_out client "$(state gossipsa-client ActiveState)"
group=/sys/fs/cgroup/$(state gossipsa-client ControlGroup)
until [ "$(grep -hs CapEff $(sed 's|.*|/proc/&/status|' "$group/cgroup.procs") | grep -c 1000$)" = 1 ]; do
    [ $((tries += 1)) -gt 100 ] && break
    sleep 0.1
done
rights=$(sed 's|.*|/proc/&/status|' "$group/cgroup.procs" | xargs grep -hs CapEff | cut -f2 | sort | xargs)
find_out client-rights "$rights"
systemctl stop gossipsa-client
find_out client-after-stop "$(state gossipsa-client ActiveState) $(state gossipsa-client Result)"
