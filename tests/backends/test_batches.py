import trio

from gossipsa.backends.batches import AT_ONCE_MAX, batches


async def test_what_waits_comes_together_and_in_its_order() -> None:
    send, receive = trio.open_memory_channel[int](1_000)
    for number in range(AT_ONCE_MAX + 3):
        send.send_nowait(number)
    send.close()
    found = [batch async for batch in batches(receive)]
    assert found == [list(range(AT_ONCE_MAX)), [AT_ONCE_MAX, AT_ONCE_MAX + 1, AT_ONCE_MAX + 2]]


async def test_one_does_not_wait_for_another() -> None:
    send, receive = trio.open_memory_channel[str](1_000)
    found = batches(receive)
    send.send_nowait("first")
    assert await anext(found) == ["first"]
    send.send_nowait("second")
    assert await anext(found) == ["second"]
