"""A model of charon's ordinary pool. test_placeholders.py compares it with the real one."""

from collections import defaultdict


class MemoryPool:
    def __init__(self, size):
        self.size, self.unused, self.operations = size, 0, 0
        self.online = {}
        self.offline = defaultdict(list)

    def acquire(self, identity):
        self.operations += 1
        if self.offline.get(identity):
            offset = self.offline[identity].pop(0)
        elif self.unused < self.size:
            offset, self.unused = self.unused, self.unused + 1
        elif (other := next((each for each, some in self.offline.items() if some), None)) is not None:
            offset = self.offline[other].pop(0)
            if not self.offline[other] and other not in self.online.values():
                del self.offline[other]
        else:
            return None
        self.offline.setdefault(identity, [])
        self.online[offset] = identity
        return offset

    def release(self, offset, identity):
        if self.online.get(offset) == identity:
            self.offline[self.online.pop(offset)].append(offset)
