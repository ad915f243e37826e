"""Whether a model goes from one step to the next as the table of the code does."""

import re


def assert_steps_are_those_of_the_code(model, transitions) -> None:
    """`transitions` is the table: for each state the next one by event."""
    text = model.path.read_text()
    steps = re.search(r"^mtype = \{ (.*) \};", text, flags=re.MULTILINE)
    assert steps is not None
    state = type(next(iter(transitions)))
    assert set(steps[1].split(", ")) == {each.value for each in state}
    taken = {
        (state(before), state(after))
        for before, after in re.findall(r"(?<!inline )\bgo\(\w, (\w+), (\w+)\)", text)
    }
    assert taken
    assert taken <= {(before, after) for before, row in transitions.items() for after in row.values()}
