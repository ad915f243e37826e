"""The details and examples in each command's help. The manual pages and the reference use them too."""

from __future__ import annotations

from typing import NamedTuple


class Help(NamedTuple):
    """What the help of a command says after its one-line summary.

    Attributes:
        details: paragraphs, separated by blank lines.
        examples: a comment and a command line for each example.
    """

    details: str
    examples: tuple[tuple[str, str], ...]


def _help(*parts: str | tuple[str, str]) -> Help:
    """Strings are paragraphs, and pairs are examples."""
    return Help(
        details="\n\n".join(part for part in parts if isinstance(part, str)),
        examples=tuple(part for part in parts if isinstance(part, tuple)),
    )


EXIT_STATUSES = (
    (0, "Success."),
    (1, "The command failed, or `doctor` found a problem. Standard error gives the reason."),
    (2, "Usage error: an unknown command or option, or a missing argument."),
    (
        78,
        "A configuration, key, mesh identity, trust list or option value is unusable. Retrying "
        "does not help.",
    ),
    (130, "Interrupted with Ctrl-C."),
    (141, "The reader of the output closed the pipe."),
)

SYNONYMS = {
    "version": "--version",
    "start": "run",
    "daemon": "run",
    "health": "status",
    "peers": "members",
    "nodes": "members",
    "gateways": "members",
    "sessions": "clients",
    "logs": "events",
    "web": "page",
    "ui": "page",
    "dashboard": "page",
    "validate": "check",
    "test": "verify",
    "switchover": "drain",
    "vip": "addresses",
}
"""Command names of similar tools, each with the command that is suggested for it."""

HELP = {
    "": _help(
        "gossipsa runs beside strongSwan on each gateway. When a gateway fails, another one takes over its "
        "clients, and they do not have to reconnect.",
        "Run `gossipsa COMMAND --help` for the options and examples of a command. Commands that talk to the "
        "daemon need root. The Debian package installs the manual in /usr/share/doc/gossipsa.",
        ("Watch a failover on this machine, without root or strongSwan", "gossipsa demo"),
        ("Configure a gateway; the output tells you the next steps", "sudo gossipsa setup"),
        ("Check that the mesh is healthy and the clients are protected", "sudo gossipsa status"),
        ("Find out what is wrong, and how to fix it", "sudo gossipsa doctor"),
        ("Test failover, without touching real clients", "sudo gossipsa verify"),
        ("Move all clients away before maintenance", "sudo gossipsa drain --wait"),
    ),
    "setup": _help(
        "Run it on the first gateway, and the command that it prints on each other gateway. It proposes "
        "settings from this host, strongSwan and keepalived, asks before it changes anything, backs up the "
        "files that it edits, and ends with a failover drill. You can repeat it. See docs/setup.md.",
        (
            "Set up the first gateway, with a floating IP on the outer and on the inner LAN",
            "sudo gossipsa setup --service-address 192.0.2.100 --linked-address 10.0.0.100",
        ),
        ("Print the command for another gateway", "sudo gossipsa setup --invite"),
        ("Remove a lost gateway from the mesh", "sudo gossipsa setup --revoke gw1"),
    ),
    "demo": _help(
        "The demo starts real gossipsa daemons and simulated clients on loopback, kills one gateway, and "
        "checks that its clients fail over. Then it moves a service address between two gateways, by a "
        "reboot and by a power cut. It touches no configuration and no running daemon. The exit status is 1 "
        "if a check fails.",
        ("Run the demo in the terminal", "gossipsa demo"),
        ("Also save a picture of the failover", "gossipsa demo --out ."),
        ("Kill and reboot gateways yourself, in a browser", "gossipsa demo --web"),
    ),
    "init": _help(
        "Inspects this host and its strongSwan configuration, writes the settings of gossipsa and charon, "
        "and creates the gateway's private key. It starts and restarts nothing. You can run it again with "
        "other options: your edits are kept.",
        "The enrolment request goes to standard output. Pass it to `gossipsa authority admit`, and the "
        "resulting token to `gossipsa join`.",
        ("Show what would be changed", "sudo gossipsa init --dry-run"),
        ("Configure a gateway with a name and a site", "sudo gossipsa init --name gw1 --site ams"),
        (
            "Hold one service address, and be the standby for another",
            "sudo gossipsa init --service-address 192.0.2.100 --standby-for 192.0.2.101",
        ),
    ),
    "join": _help(
        "Installs the mesh identity, the trust list and the seeds from the token. Under systemd it then "
        "enables and starts gossipsa, and waits for another gateway to answer. If charon needs a restart, "
        "`join` restarts it only when that interrupts no client; otherwise it tells you to.",
        ("Join with a pasted token", "sudo gossipsa join 'gossipsa-token:...'"),
        ("Install the token from a file, and start nothing", "sudo gossipsa join --no-start gw1.token"),
    ),
    "enrol": _help(
        "Does the work of `init`, `authority admit` and `join` without the authority and without prompts. "
        "The enrolment key is not stored. All gateways of the mesh must run version 0.3.0 or later. See "
        "docs/deployments/fleet.md.",
        "You can repeat the command: a gateway that has a valid mesh identity keeps it, even if the key has "
        "expired. A newer key renews an identity that came from an enrolment key.",
        ("Join with a key from a file", "sudo gossipsa enrol /run/enrolment.key --site ams1"),
    ),
    "enrolled": _help(
        "Reads this gateway's state directory. A gateway leaves the list when the authority renews or "
        "revokes its identity.",
        ("List the gateways", "sudo gossipsa enrolled"),
        ("Save their identities for a renewal", "sudo gossipsa enrolled --export > enrolled"),
    ),
    "authority": _help(
        "The authority is a signing key that decides which gateways belong to the mesh. Keep it off the "
        "gateways, for example on your own machine. These commands need no network and no daemon. They use "
        "the files `authority.key` and `trust` in the current directory.",
        ("Create a mesh", "gossipsa authority init --mesh vpn --current-protocol-only"),
        ("Admit a gateway", "gossipsa authority admit 'gossipsa-request:...'"),
        ("List the gateways and their expiry dates", "gossipsa authority show"),
    ),
    "authority init": _help(
        "Run this once for each mesh. It asks for a passphrase that encrypts the key, and prints the "
        "authority's public key. Back up the whole directory: without the key, no gateway can be added, "
        "renewed or revoked.",
        ("Create a mesh", "gossipsa authority init --mesh vpn --current-protocol-only"),
        ("Read the passphrase from a file", "gossipsa authority init --mesh vpn --passphrase-file secret"),
    ),
    "authority admit": _help(
        "The token contains the gateway's signed mesh identity, the trust list, and the addresses of "
        "gateways that were admitted earlier. Pass it to `gossipsa join` on the gateway. The token is not "
        "secret: it is useless without that gateway's private key.",
        ("Admit a gateway", "gossipsa authority admit 'gossipsa-request:...'"),
        (
            "Override the name, and save the token",
            "gossipsa authority admit --name gw2 'gossipsa-request:...' > gw2.token",
        ),
    ),
    "authority enrolment-key": _help(
        "With the key, a host runs `gossipsa enrol` and joins the mesh while the authority is offline. Keep "
        "it secret. The other gateways enforce its names, number of gateways and expiry. `gossipsa authority "
        "revoke --serial` revokes it.",
        (
            "Allow three gateways to join within a day",
            "gossipsa authority enrolment-key --name 'vpn-*' --max-gateways 3 --seed vpn.example.net",
        ),
    ),
    "authority issue": _help(
        "This is the manual alternative to `admit`: you copy the identity and the trust list to the gateway "
        "yourself.",
        (
            "Write a gateway's identity to a file",
            "gossipsa authority issue --name gw1 --request 'gossipsa-request:...' --out identity",
        ),
    ),
    "authority renew": _help(
        "Signs new identities with the same names and keys and a later expiry date, and writes them to one "
        "file. Copy that file to any one gateway, and install it with `gossipsa renew`. Revoked identities "
        "are not renewed.",
        ("Renew all gateways for a year", "gossipsa authority renew"),
        ("Renew two gateways for 90 days", "gossipsa authority renew --name gw1 gw2 --days 90"),
    ),
    "authority revoke": _help(
        "Writes a new version of the trust list. The revocation takes effect when you install that list on "
        "any one gateway with `gossipsa trust`.",
        ("Show what would be revoked", "gossipsa authority revoke --name gw3 --dry-run"),
        ("Revoke a stolen or retired gateway", "gossipsa authority revoke --name gw3"),
    ),
    "authority rotate": _help(
        "A rotation has three steps: add a successor, renew all identities with the successor's key, and "
        "retire the old authority. Install the result of each step on one gateway before you start the next.",
        ("Create a successor, and trust both authorities", "gossipsa authority rotate --successor next.key"),
        ("Renew all identities with the new key", "gossipsa authority renew --key next.key"),
        (
            "Stop trusting the old authority",
            "gossipsa authority rotate --key next.key --retire 'gossipsa-authority:...'",
        ),
    ),
    "authority end-upgrade": _help(
        "Run this when no gateway runs version 0.1.0 any more, and install the new trust list with "
        "`gossipsa trust`. Afterwards no gateway can be downgraded to that version.",
        ("Refuse version 0.1.0 from now on", "gossipsa authority end-upgrade"),
    ),
    "authority show": _help(
        "Needs neither the authority's key nor its passphrase.",
        ("Show the mesh in the current directory", "gossipsa authority show"),
        ("Show the trust list on a gateway", "gossipsa authority show --trust /etc/gossipsa/trust"),
    ),
    "doctor": _help(
        "Checks the configuration, strongSwan and the kernel of every gateway, and compares the gateways "
        "with each other. Each finding comes with its remedy, and checks that could not run are listed. The "
        "exit status is 1 if a finding is critical or degraded, such as a dead gateway, or if a required "
        "check could not run. Warnings alone leave it at 0.",
        ("Check this gateway and the mesh", "sudo gossipsa doctor"),
    ),
    "status": _help(
        "The first line is the health summary for this gateway and its clients: healthy, degraded or "
        "critical. The exit status is 0 in all three cases; in a monitoring check, use `gossipsa doctor`.",
        ("Show the status", "sudo gossipsa status"),
        ("Print everything that the daemon reports, for a script", "sudo gossipsa status --json"),
    ),
    "members": _help(
        "STATE is alive, suspect (not answering, but not yet declared dead), failed (declared dead) or left "
        "(stopped in an orderly way). RTT is the round-trip time from this gateway. A dash marks a value "
        "that is unknown, such as the client count of a gateway that does not answer.",
        ("List the gateways", "sudo gossipsa members"),
    ),
    "clients": _help(
        "OWNER is the gateway that serves a client now, and REPLICAS are the standbys that hold a copy of "
        "its state. A client is PROTECTED if it would fail over, without reconnecting, if its owner failed "
        "now. To find a client anywhere in the mesh, use `gossipsa explain`.",
        ("List the clients of this gateway", "sudo gossipsa clients"),
        ("Search by a part of an identity or address", "sudo gossipsa clients alice"),
        ("List the unprotected clients, with the reasons", "sudo gossipsa clients --unprotected"),
    ),
    "explain": _help(
        "Searches the whole mesh, so you can run it on any gateway. The exit status is 1 if no gateway knows "
        "the client.",
        ("Look up a client by its IKE identity", "sudo gossipsa explain alice@example.org"),
        ("Look up a client by its virtual IP", "sudo gossipsa explain 10.99.0.7"),
    ),
    "events": _help(
        "Merges the events that each running gateway keeps in memory, oldest first. "
        "docs/reference/events.md explains every event.",
        ("Watch events as they happen", "sudo gossipsa events --follow"),
        ("Show the last 200 events of this gateway", "sudo gossipsa events --here --last 200"),
    ),
    "page": _help(
        "The page is read-only. The command prints its URL, which contains an access key, and runs until "
        "you press Ctrl-C.",
        ("Serve the page on this host's loopback address", "sudo gossipsa page"),
        ("Use another port", "sudo gossipsa page --listen 127.0.0.1:8080"),
    ),
    "metrics": _help(
        "docs/reference/metrics.md describes every metric, and docs/monitoring.md shows how to scrape them "
        "over HTTP.",
        ("Print all metrics", "sudo gossipsa metrics"),
    ),
    "rehearse": _help(
        "Shows how many clients each standby would take over, and why the others would have to reconnect. "
        "Without --for-real, nothing is moved and no test traffic is sent. For a routine test of failover, "
        "use `gossipsa verify`.",
        ("Predict a failure of this gateway", "sudo gossipsa rehearse"),
        ("Predict a failure of another gateway", "sudo gossipsa rehearse gw2"),
        ("Move one client to its standby and back", "sudo gossipsa rehearse --for-real alice@example.org"),
    ),
    "verify": _help(
        "Each standby serves a synthetic client, with a reserved address from the owner's pool, through its "
        "kernel SAs, firewall, NAT and announced route. Real clients are not affected. For a packet that is "
        "lost, the command names the step and the likely fix.",
        "The exit status is 0 only if every drill ran and passed. Only the results for the targets in "
        "`[verify]` are kept for `status`, `doctor` and the metrics.",
        ("Test with the configured targets", "sudo gossipsa verify"),
        ("Test with a ping and a TCP port", "sudo gossipsa verify 10.0.8.80 10.0.8.53:53"),
    ),
    "drain": _help(
        "Clients stay connected while they move. The gateway takes over no clients until you run `gossipsa "
        "undrain`, even after a reboot. charon still accepts new connections, so first take the gateway out "
        "of DNS or the load balancer.",
        "A reboot, or a stop or restart of strongSwan's systemd unit, drains the gateway by itself. Before "
        "you stop charon in another way, wait until the drain has finished: charon disconnects the clients "
        "that it still has.",
        ("Drain this gateway, and wait until it is empty", "sudo gossipsa drain --wait"),
    ),
    "undrain": _help(
        "The gateway acts as a standby again. Clients that were moved away return only if "
        "`takeover.return_after_ms` is set.",
        ("Put this gateway back into service", "sudo gossipsa undrain"),
    ),
    "addresses": _help(
        "A service address is a floating IP, as in VRRP. It moves to another gateway together with the "
        "clients that connect to it. Run `rehearse`, `move`, `pin` and `unpin` on the gateway that holds the "
        "address.",
        "`list` shows each service address, the gateway that holds it, and its standbys.",
        "`rehearse` shows what a move would do. `move` moves the address and its clients to another gateway.",
        "`pin` keeps the address on this gateway, even during a drain or a failback, unless the gateway "
        "fails. `unpin` undoes that.",
        "`boot` works without the daemon: it adds this gateway's own addresses, unless another gateway "
        "answers on them. gossipsa-addresses.service runs it when the host starts.",
        ("Show which gateway holds each address", "sudo gossipsa addresses"),
        ("Show what a move would do", "sudo gossipsa addresses rehearse 192.0.2.100"),
        ("Move an address and its clients", "sudo gossipsa addresses move 192.0.2.100 --to gw2"),
    ),
    "restart": _help(
        "Starts a new process of the installed version, which reads the configuration again and replaces "
        "the running daemon. Clients stay connected. In a container, restart the container instead.",
        ("Restart after an upgrade or a configuration change", "sudo gossipsa restart"),
    ),
    "leave": _help(
        "The other gateways show this one as `left`, and do not take over its clients. The clients stay "
        "connected to charon, but are no longer protected: run `gossipsa drain --wait` first. The gateway "
        "rejoins when gossipsa is started again. To exclude it permanently, use `gossipsa authority revoke`.",
        ("First move the clients away", "sudo gossipsa drain --wait"),
        ("Then leave the mesh", "sudo gossipsa leave"),
    ),
    "renew": _help(
        "Run this on any one gateway. It passes the identities on to the others, and no restart is needed.",
        ("Install the file that `gossipsa authority renew` wrote", "sudo gossipsa renew trust.renewed"),
    ),
    "trust": _help(
        "The trust list names the mesh's authorities and the revoked identities. Install a new version on "
        "any one gateway, which passes it on to the others.",
        ("Show which gateways the list would expel", "sudo gossipsa trust --dry-run ./trust"),
        ("Install the list", "sudo gossipsa trust ./trust"),
    ),
    "genkey": _help(
        "This is the manual alternative to `gossipsa init`. Pass the request to `gossipsa authority issue`. "
        "An existing key is never overwritten.",
        ("Create the key at its default path", "sudo gossipsa genkey --out /etc/gossipsa/private.key"),
    ),
    "request": _help(
        "The request contains only public keys. Pass it to `gossipsa authority issue`.",
        ("Print the request for this gateway's key", "sudo gossipsa request --key /etc/gossipsa/private.key"),
    ),
    "client": _help(
        "Run the agent beside strongSwan on a client, not on a gateway. It keeps a NAT pinhole open to each "
        "standby, so that the standby can redirect the client. It also stores a ticket, with which the "
        "client can resume when no gateway has a copy of its state. See docs/deployments/client-agent.md.",
        ("Run the agent in the foreground", "sudo gossipsa client"),
        ("Show which gateways can take over this client", "gossipsa client status"),
    ),
    "run": _help(
        "Normally systemd runs this command: use `systemctl start gossipsa`.",
        ("Run the daemon", "sudo gossipsa run"),
        ("Run it with another configuration", "sudo gossipsa run --config ./gossipsa.toml"),
    ),
    "check": _help(
        "Reads the configuration, the private key, the mesh identity and the trust list. The daemon need "
        "not be running. The exit status is 78 if one of them is unusable. To check strongSwan and the other "
        "gateways too, use `gossipsa doctor`.",
        ("Check the installed configuration", "sudo gossipsa check"),
        ("Check a file before you install it", "sudo gossipsa check --config /etc/gossipsa/new.toml"),
    ),
    "ha-guard": _help(
        "charon's ha plugin sends clients' keys to gossipsa over UDP on loopback: the HA link. The guard is "
        "a cgroup BPF program that keeps other local users off that port. The package manages the guard, so "
        "you normally need only `status`.",
        ("Check that the keys are protected", "sudo gossipsa ha-guard status"),
    ),
    "ha-guard status": _help(
        "The exit status is 1 if the guard is not attached or another user has a socket on the HA link.",
        ("Check the guard", "sudo gossipsa ha-guard status"),
    ),
    "ha-guard attach": _help(
        "gossipsa-ha-guard.service runs this at boot.",
        ("Also allow a charon that runs as the user `ipsec`", "sudo gossipsa ha-guard attach --user ipsec"),
    ),
    "ha-guard detach": _help(
        "While charon's ha plugin is loaded, any local user could then read clients' keys.",
        ("Remove the guard", "sudo gossipsa ha-guard detach"),
    ),
    "ha-guard hold": _help(
        "Works only when systemd passes the socket.",
        ("The command of gossipsa-hold.service", "gossipsa ha-guard hold"),
    ),
    "ha-guard keep": _help(
        "Runs until it is terminated. It replaces gossipsa.socket in a container: the port stays bound, and "
        "charon's messages queue, while either this command or the daemon restarts.",
        ("Keep the socket for `gossipsa run --share-ha-socket /run/ha`", "gossipsa ha-guard keep /run/ha"),
    ),
    "ha-guard disable-charon": _help(
        "Renames the settings file that `gossipsa init` wrote, so that charon stops sending keys after its "
        "next restart. Removing the package runs this.",
        ("Prepare to uninstall gossipsa by hand", "sudo gossipsa ha-guard disable-charon"),
    ),
    "ha-guard restore-charon": _help(
        "Reinstalling the package runs this.",
        ("Restore charon's settings", "sudo gossipsa ha-guard restore-charon"),
    ),
    "completion": _help(
        "The Debian package installs both scripts.",
        ("Enable completion in the current bash", "source <(gossipsa completion bash)"),
        ("Enable completion in the current zsh", "source <(gossipsa completion zsh)"),
    ),
}
"""By command, without the leading `gossipsa`."""
