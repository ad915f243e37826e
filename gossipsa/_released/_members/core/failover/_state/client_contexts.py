from __future__ import annotations

from gossipsa.core.failover._state import states


class ClientContexts:
    def attach(self, part: object, name: str) -> None:
        """Bind the actions that `states.ACTIONS` lists under `name` to the methods of `part`."""
        prefix = f"{name}."

        def method(action: str | None) -> Any:
            return (
                getattr(part, action.removeprefix(prefix)) if action and action.startswith(prefix) else None
            )

        for state, actions in states.ACTIONS.items():
            for before, action in ((None, actions.enter), *actions.enter_from.items()):
                if enter := method(action):
                    self.when_entered(state, enter, since=(before,))
            if timeout := method(actions.timeout):
                self.when_waited(state, timeout)
            if leave := method(actions.leave):
                self.when_left(state, leave)

    def being_taken(self, client):
        return self.detach(client)
