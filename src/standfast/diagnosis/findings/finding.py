"""The one type for a problem, from the check that finds it to the command or page that shows it."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from enum import IntEnum
from typing import NamedTuple

from standfast.diagnosis.explain.english_grammar import join_without_repeating_subject
from standfast.diagnosis.explain.explanation import Advice, ShortFailureReason


class Impact(IntEnum):
    """What a problem does to the services. The most serious comes first, and all from WOULD_FAIL on are forecasts."""

    OUTAGE = 0
    """A service is down."""
    FAULT = 1
    """Something needs attention, but no service is down because of it."""
    WOULD_FAIL = 2
    """A takeover would certainly fail."""
    WOULD_LOSE_DATA = 3
    DOUBT = 4
    """A takeover meets a fault that may not matter."""
    FAILS_SOON = 5
    UNPROVEN = 6
    """There is no fault, but a gap in the evidence."""


class Finding(NamedTuple):
    """A problem, with its cause and its remedy. The parts become a sentence only when they are printed.

    - `code` identifies the kind of problem, such as `node.offline`. Programs compare codes and subjects, never texts.
    - `state` is the symptom, such as "web is not running".
    - `cause` is the root cause, which reads well before ", so" and the state. `detail` is any further explanation.
    - `resource` and `node` are the subject. Each is "" unless the problem concerns exactly one.
    - `failed_at_s` is set for a failed operation, which stays on record until it is cleaned up.
    - `output` is what a failed agent printed instead of an exit reason.
    - `quoted_failures` are the failed operations that `cause` names.
    - `involves` names the resources whose failures are part of an outage.
    - `part_of` is the advice for the outage that this finding belongs to. `crm doctor` shows the two as one problem.
    - `under_way` says what the cluster is doing to end an outage by itself. Such an outage is no alarm.
    - `awaits_operator` is True if a replica waits for a silent primary. The first line of the status then says so.
    """

    code: str
    state: str
    advice: Advice
    cause: str = ""
    detail: str = ""
    resource: str = ""
    node: str = ""
    impact: Impact = Impact.FAULT
    failed_at_s: int = 0
    output: tuple[str, ...] = ()
    quoted_failures: frozenset[ShortFailureReason] = frozenset()
    involves: frozenset[str] = frozenset()
    part_of: Advice | None = None
    under_way: str = ""
    awaits_operator: bool = False

    @property
    def is_outage(self) -> bool:
        return self.impact is Impact.OUTAGE

    @property
    def is_forecast(self) -> bool:
        """True if the problem would only show in a takeover."""
        return self.impact >= Impact.WOULD_FAIL

    @property
    def is_certain(self) -> bool:
        return self.impact < Impact.DOUBT

    @property
    def causes(self) -> tuple[str, ...]:
        """The root cause and its details, as far as they are known."""
        return tuple(filter(None, (self.cause, self.detail)))

    def headline(self) -> str:
        """Join the cause and the state: `db is banned from every node, so it is not running`."""
        return join_without_repeating_subject(self.cause, self.state)

    def sentence(self) -> str:
        text = f"{self.headline()}: {self.detail}" if self.detail else self.headline()
        return f"{text}; its output: {' | '.join(self.output)}" if self.output else text

    def as_one_line(self) -> str:
        return f"{self.sentence()} ({self.advice.sentence()})"

    def as_paragraph(self) -> str:
        """Format the state, the cause, any output and the fix on lines of their own. An unknown cause is left out."""
        causes = [f"  cause: {cause}" for cause in self.causes[:1]]
        output = [f"       | {line}" for line in self.output]
        return "\n".join([self.state, *causes, *output, f"  fix:   {self.advice.sentence()}"])


def with_advice_replaced(findings: Iterable[Finding], replacements: Mapping[Advice, Advice]) -> list[Finding]:
    """Replace advice wherever it occurs, so that the findings of one problem stay together."""
    return [
        each._replace(
            advice=replacements.get(each.advice, each.advice),
            part_of=each.part_of and replacements.get(each.part_of, each.part_of),
        )
        for each in findings
    ]
