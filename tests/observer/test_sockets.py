"""What strangers can make an observer hold."""

import asyncio

from examples.observer.introductions import Endpoint
from examples.observer.observer import Observer
from examples.observer.sockets import Sockets
from tests.daemon.loopback import unused_endpoint
from tests.observer.network import acquaintances


async def connect(place: Endpoint) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    while True:
        try:
            return await asyncio.open_connection(*place)
        except ConnectionRefusedError:
            await asyncio.sleep(0.01)


def test_long_frame_of_a_stranger_ends_with_its_head_and_all_else_with_the_observer() -> None:
    place = unused_endpoint()
    here = Endpoint(str(place.address), place.port)

    async def run() -> None:
        observer = Observer(acquaintances("observer"), own=here, seeds=())
        stop = asyncio.Event()
        running = asyncio.create_task(Sockets(observer, here, lambda _now_s: None).run(stop))
        reader, writer = await connect(here)
        writer.write((1 << 20).to_bytes(4, "big") + b"\x02\x04" + bytes(8))
        assert await asyncio.wait_for(reader.read(), 5) == b""
        writer.close()
        _, resting = await connect(here)
        stop.set()
        await running
        # What runs longer is cancelled, and reported as an error by some releases of Python.
        assert asyncio.all_tasks() == {asyncio.current_task()}
        resting.close()

    asyncio.run(run())
