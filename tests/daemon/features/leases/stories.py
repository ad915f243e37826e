"""What can happen to a mesh of `mesh_model`. Each story takes the mesh."""

import trio


async def overload(mesh):
    for each in mesh.gateways.values():
        each.late = 0.8
    await mesh.rush(min(700, mesh.range.size // 6))


async def one_slow_gateway(mesh):
    mesh.gateways["b"].late = 1
    await mesh.rush(min(700, mesh.range.size // 6))


async def partition(mesh):
    """Each side leases less than its share."""
    mesh.split(*list(mesh.gateways.values())[len(mesh.gateways) // 2 :])
    await mesh.rush(min(700, mesh.range.size // 6))


async def reboot_beside_a_slow_gateway(mesh):
    """The slow one has clients of which the other has no copies."""
    a, _, _, d = mesh.gateways.values()
    await mesh.rush(20, 5)
    await trio.sleep(3)
    await d.cut_power(a)
    await trio.sleep(20)
    a.late = 1
    d.boot()
    d.holds = True
    async with trio.open_nursery() as nursery:
        nursery.start_soon(d.log_in_many, 40, 5)
        await trio.sleep(30)
        a.late = 0


async def moved_clients(mesh):
    """Their former gateway then gets no answer in time."""
    a, b, c, d = mesh.gateways.values()
    await mesh.rush(30, 2)
    await trio.sleep(5)
    await b.take_clients(a, a.clients)
    await trio.sleep(10)
    b.late = c.late = d.late = 1
    await trio.sleep(10)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(a.log_in_many, 20, 5)
        await trio.sleep(5)
        b.late = c.late = d.late = 0


FAULTS = (
    "none",
    "late",
    "slow",
    "kill",
    "charon",
    "power-cut",
    "move",
    "move-clients",
    "partition",
    "log-out",
)


async def one_fault(mesh, fault):
    """Clients connect during the fault, which is then repaired."""
    chance, gateways = mesh.random, list(mesh.gateways.values())
    victim, homes = chance.choice(gateways), mesh.holders
    other = chance.choice(victim.replicas())
    room = mesh.range.size - mesh.connected
    # Beyond these, the manual allows a duplicate.
    most = min(120, room // (8 * len(homes)) if fault == "partition" else room // (2 * len(homes)))
    if fault == "kill" and victim.holds and len(homes) == 1:
        most = min(most, room // 4)
    match fault:
        case "late":
            for each in gateways:
                each.late = 0.8
        case "slow":
            victim.late = 1
        case "kill":
            await trio.sleep(chance.random())
            victim.kill()
        case "charon":
            victim.restart_charon()
        case "power-cut" if victim.holds:
            await victim.cut_power(other)
        case "power-cut":
            victim.kill()
            victim.is_on, victim.clients, mesh.changed_s = False, {}, trio.current_time()
        case "move" if victim.holds:
            await other.take_over(victim)
        case "move-clients":
            await other.take_clients(victim, list(victim.clients)[::2])
        case "partition":
            mesh.split(victim)
        case "log-out":
            victim.log_out(chance.sample(sorted(victim.clients), len(victim.clients) // 2))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(mesh.rush, chance.randint(0, most), chance.choice((5, 20)))
        await trio.sleep(chance.uniform(3, 15))
        mesh.split()
        for each in gateways:
            each.late = 0
        if not victim.is_on:
            victim.boot()
        elif not victim.keeper:
            victim.start()
    await trio.sleep(6)
    if victim in homes and not victim.holds and (len(homes) > 1 or chance.random() < 0.5):
        victim.holds, other.holds = True, other in homes
        await victim.take_clients(other, list(other.clients)[:: 1 + other.holds])
        await trio.sleep(4)


async def random_history(mesh, faults=6):
    mesh.history = []
    for _ in range(faults):
        mesh.history.append(mesh.random.choice(FAULTS))
        await one_fault(mesh, mesh.history[-1])
        assert not mesh.twice, mesh.history
