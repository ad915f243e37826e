"""Decides when to ask other gateways for client networks, and when to send them updates. No IO.

A replica asks the owner of a record for the networks of the client's home gateway. The owner answers, and
sends the answer again whenever the networks change. The question is repeated at long intervals, because a
broken connection may lose an update.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass

from gossipsa.backends.guards.home_networks import HomeNetworks
from gossipsa.identifiers import BootId, GatewayName

RETRY_S = 2.0
REFRESH_S = 60.0
SUBSCRIPTIONS_MAX = 8_192

type Subscription = tuple[GatewayName, GatewayName]
"""The other gateway, and the home gateway whose networks are wanted."""


@dataclass(slots=True)
class _Question:
    instance: BootId
    due_s: float = 0.0
    wait_s: float = RETRY_S


class Exchange:
    """Tracks this gateway's subscriptions and its subscribers."""

    def __init__(self) -> None:
        self._questions: dict[Subscription, _Question] = {}
        self._sent: dict[Subscription, int] = {}
        """The version that each subscriber was last sent."""

    def want(self, owner: GatewayName, instance: BootId, home: GatewayName) -> None:
        """Subscribe to a home gateway's networks at an owner, again if the owner has restarted."""
        question = self._questions.get((owner, home))
        if question is None or question.instance != instance:
            self._questions[owner, home] = _Question(instance)
            if len(self._questions) > SUBSCRIPTIONS_MAX:
                del self._questions[next(iter(self._questions))]

    def answered(self, owner: GatewayName, home: GatewayName, *, now_s: float) -> bool:
        """Record an answer. Returns False if it was never asked for."""
        question = self._questions.get((owner, home))
        if question is not None:
            question.due_s, question.wait_s = now_s + REFRESH_S, RETRY_S
        return question is not None

    def asked(self, subscriber: GatewayName, home: GatewayName) -> None:
        """Record a question from another gateway."""
        self._sent[subscriber, home] = -1
        if len(self._sent) > SUBSCRIPTIONS_MAX:
            del self._sent[next(iter(self._sent))]

    def take_questions(self, *, now_s: float) -> list[Subscription]:
        """Return the questions that are due."""
        due = [key for key, question in self._questions.items() if question.due_s <= now_s]
        for question in map(self._questions.__getitem__, due):
            question.due_s, question.wait_s = now_s + question.wait_s, min(2 * question.wait_s, REFRESH_S)
        return due

    def take_answers(self, homes: Mapping[GatewayName, HomeNetworks]) -> list[Subscription]:
        """Return the subscribers that lack the current version of a home gateway's networks."""
        due = [key for key, sent in self._sent.items() if key[1] in homes and homes[key[1]].version != sent]
        self._sent.update({key: homes[key[1]].version for key in due})
        return due

    def keep_subscribers(self, live: Collection[GatewayName]) -> None:
        """Forget subscribers that are gone. They ask again when they return."""
        self._sent = {key: sent for key, sent in self._sent.items() if key[0] in live}

    @property
    def next_question_s(self) -> float:
        """When the next question is due; infinity if there is none."""
        return min((question.due_s for question in self._questions.values()), default=float("inf"))
