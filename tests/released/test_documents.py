"""The comparison of JSON output notices what it is there for."""

from tests.released.documents import losses, time_shift
from tests.released.records import listings_of


def test_a_lost_object_and_a_changed_value_are_noticed() -> None:
    stored, present = (listings_of("0.2.0")["service ls"] for _ in range(2))
    present["services"].reverse()
    present["services"][0]["added"] = 1
    assert list(losses(stored, present, "")) == []
    lost, changed = present["services"].pop(), present["services"][0]
    changed["spec"]["task"]["container"]["image"] = "other"
    assert {line.partition(" was ")[0] for line in losses(stored, present, "")} == {
        f".services.{lost['id']}",
        f".services.{changed['id']}.spec.task.container.image",
    }


def test_times_may_shift_only_together_and_after_a_year() -> None:
    def changed(created: str, other: str) -> list[str]:
        stored = {"meta": {"created_at": "2020-01-01T00:00:00Z"}, "other": "2020-01-02T00:00:00Z"}
        present = {"meta": {"created_at": f"{created}T00:00:00Z"}, "other": f"{other}T00:00:00Z"}
        return [line.split()[0] for line in losses(stored, present, "", time_shift(stored, present))]

    assert changed("2022-01-01", "2022-01-02") == []
    assert changed("2022-01-01", "2022-01-03") == [".other"]
    assert changed("2020-02-01", "2020-02-02") == [".meta.created_at", ".other"]
