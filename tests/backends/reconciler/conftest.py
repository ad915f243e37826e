import pytest
import trio

from tests.backends.reconciler.bench import Bench


@pytest.fixture
async def bench(nursery, autojump_clock) -> Bench:
    assert trio.lowlevel.current_clock() is autojump_clock, "the test itself must request autojump_clock"
    bench = Bench(nursery)
    await bench.start()
    return bench
