"""Where the kernel tells of its modules, and where it does not."""

from collections.abc import Iterator
from pathlib import Path
from socket import AF_INET, AF_INET6

import pytest

from gossipsa.backends.kernel.xfrm.codec import offload_modules
from gossipsa.backends.kernel.xfrm.codec.offload_modules import (
    built_in_modules,
    had_segmentation,
    has_segmentation,
)


@pytest.fixture
def kernel(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """An empty /sys/module, and a /proc/kallsyms to be written; no list of modules."""
    monkeypatch.setattr(offload_modules, "_MODULES", tmp_path)
    monkeypatch.setattr(offload_modules, "_SYMBOLS", tmp_path / "kallsyms")
    monkeypatch.setattr(offload_modules, "_BUILT_IN", tmp_path / "modules.builtin")
    built_in_modules.cache_clear()
    yield tmp_path
    built_in_modules.cache_clear()


def test_module_is_seen_as_soon_as_it_is_loaded(kernel: Path) -> None:
    (kernel / "modules.builtin").write_text("kernel/net/ipv4/esp4.ko\n")
    assert not has_segmentation(AF_INET)
    (kernel / "esp4_offload").mkdir()
    assert has_segmentation(AF_INET)
    assert not has_segmentation(AF_INET6)


def test_built_in_code_is_in_the_list_of_modules(kernel: Path) -> None:
    (kernel / "modules.builtin").write_text("kernel/net/ipv6/esp6.ko\nkernel/net/ipv6/esp6_offload.ko\n")
    assert has_segmentation(AF_INET6)
    assert not has_segmentation(AF_INET)


def test_symbols_tell_where_there_is_no_list(kernel: Path) -> None:
    (kernel / "kallsyms").write_text("ffff0000 t esp4_gso_segment\nffff0001 t esp6_init\n")
    assert has_segmentation(AF_INET)
    assert not has_segmentation(AF_INET6)


def test_kernel_that_tells_nothing_may_have_it(kernel: Path) -> None:
    assert has_segmentation(AF_INET)
    assert has_segmentation(AF_INET6)


def test_many_sas_in_a_row_cost_one_look(kernel: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    now_s = 1000.0
    monkeypatch.setattr(offload_modules, "_lately", {})
    monkeypatch.setattr(offload_modules.time, "monotonic", lambda: now_s)
    (kernel / "modules.builtin").write_text("")
    assert not had_segmentation(AF_INET)
    (kernel / "esp4_offload").mkdir()
    assert not had_segmentation(AF_INET)
    now_s += 0.02
    assert had_segmentation(AF_INET)
