"""The timers of strongswan.conf, which VICI does not list.

Source: strongSwan, task_manager.c and kernel_netlink_plugin.c.
"""

import math
import re
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

DEFAULT_TIMERS = {
    "charon.retransmit_tries": 5.0,
    "charon.retransmit_timeout": 4.0,
    "charon.retransmit_base": 1.8,
    "charon.retransmit_jitter": 0.0,
    "charon.retransmit_limit": 0.0,
    "charon.retry_initiate_interval": 0.0,
    "charon.half_open_timeout": 30.0,
    "charon.keep_alive": 20.0,
    "charon.keep_alive_dpd_margin": 0.0,
    "charon.delete_rekeyed_delay": 5.0,
}
_NUMBER = re.compile(r"([0-9]{1,9}(?:\.[0-9]+)?) *([smhd]?)")
_UNITS_S = {"m": 60, "h": 3_600, "d": 86_400}
_ACQUIRE_TIMEOUT = Path("/proc/sys/net/core/xfrm_acq_expires")
_TRIES_MAX, _GIVE_UP_MAX_S = 1_000, 86_400


def timers_in(settings: Mapping[str, str]) -> dict[str, float]:
    """Return the timers that the settings of strongswan.conf yield. charon may not have loaded them."""
    timers = dict(DEFAULT_TIMERS)
    for name in DEFAULT_TIMERS:
        if found := _NUMBER.fullmatch(settings.get(name, "")):
            timers[name] = float(found[1]) * _UNITS_S.get(found[2], 1)
    return timers


def give_up_ms(settings: Mapping[str, str]) -> int:
    """Return a lower bound for how long charon repeats a request on a new IKE_SA, apart from its jitter.

    charon writes that time to the kernel's acquire timeout whenever it loads its settings. The files count
    too, because charon may lack the permission, and an operator can override the value.
    """
    timers, loaded_s = timers_in(settings), math.inf
    wait_s, limit_s, saved_s = timers["charon.retransmit_timeout"], timers["charon.retransmit_limit"], 0.0
    for _ in range(1 + min(int(timers["charon.retransmit_tries"]), _TRIES_MAX)):
        saved_s += min(wait_s, limit_s or math.inf)
        wait_s *= timers["charon.retransmit_base"]
    if "charon.plugins.kernel-netlink.xfrm_acq_expires" not in settings:
        with suppress(OSError):
            loaded_s = max(0, int(_ACQUIRE_TIMEOUT.read_text()))
    return int(min(saved_s, loaded_s, _GIVE_UP_MAX_S) * 1_000)
