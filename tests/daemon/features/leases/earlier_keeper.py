"""A gateway of the mesh model that runs the keeper of version 0.7.0."""

import sys
from functools import cache
from types import ModuleType

import pytest

from tests.daemon.features.leases.mesh_model import Gateway
from tests.releases.earlier_release import LATEST, NoHistoryError

_PACKAGE = "gossipsa.daemon.features.leases."


@cache
def earlier_gateway():
    try:
        source = LATEST.source()
    except NoHistoryError as error:
        pytest.skip(str(error))
    modules = {}
    for name in ("ledger", "plan", "exchange", "keeper"):
        text = (source / _PACKAGE.replace(".", "/") / f"{name}.py").read_text()
        module = modules[name] = sys.modules[f"earlier_{name}"] = ModuleType(f"earlier_{name}")
        exec(text.replace(_PACKAGE, "earlier_"), module.__dict__)

    class EarlierGateway(Gateway):
        make_keeper, make_ledger = modules["keeper"].Keeper, modules["ledger"].Ledger
        decode = staticmethod(modules["exchange"].decode_share)

        def answer(self):
            ledger = self.keeper.ledger
            share = modules["plan"].Share(
                served=self.in_charon(None),
                blocked=self._copied() | ledger.intent,
                claimed=ledger.claimed,
                top=ledger.top,
                is_holder=self.holds,
                wants=self.keeper.wants,
            )
            return modules["exchange"].encode_share(share)

        async def set_gate(self, plan):
            if plan.is_exposed or plan.is_starved:
                await self.delay_new_clients()
            else:
                self.opens_s = 0

    return EarlierGateway
