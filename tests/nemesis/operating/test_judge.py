"""The judge accepts the losses that were announced, and no others."""

from dataclasses import replace

import pytest

from tests.nemesis.operating.judge import Container, Ledger, Violation, check_containers, check_writes

WEB = Container("n1", "web", "task", "first")


def ledger_of(*names: str) -> Ledger:
    ledger = Ledger()
    ledger.acknowledged += names
    return ledger


def test_a_write_without_an_answer_may_be_there() -> None:
    check_writes(ledger_of("a").owed(), {"a", "unanswered"}, "n1")


def test_a_lost_write_is_named() -> None:
    with pytest.raises(Violation, match=r"n2 has lost 1 of 2 acknowledged writes, such as \['b'\]"):
        check_writes(ledger_of("a", "b").owed(), {"a"}, "n2")


def test_a_restore_excuses_only_what_was_written_between_the_backup_and_itself() -> None:
    ledger = ledger_of("before", "between")
    ledger.excuse_all_but({"before"})
    ledger.acknowledged.append("after")
    assert ledger.owed() == {"before", "after"}


def test_a_second_loss_does_not_bring_back_what_the_first_excused() -> None:
    ledger = ledger_of("a", "b")
    ledger.excuse_all_but({"a"})
    ledger.excuse_all_but({"a", "b"})
    assert ledger.owed() == {"a"}


def test_other_containers_may_start() -> None:
    check_containers([WEB], {WEB, Container("n2", "web", "other", "second")})


@pytest.mark.parametrize("running", [set(), {replace(WEB, id="second")}])
def test_a_container_that_stopped_or_was_replaced_is_named(running: set[Container]) -> None:
    with pytest.raises(Violation, match="web on n1"):
        check_containers([WEB], running)
