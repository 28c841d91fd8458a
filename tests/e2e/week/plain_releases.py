"""The steps in which the shop's plain twin gets releases. Each ends with a good one."""

from testbed.plain_site import MISSING_IMAGE
from tests.e2e.week.plain_shop import PlainShop
from tests.e2e.week.play import Week


def break_the_twin_and_mend_it_slowly(week: Week) -> None:
    with PlainShop(week) as twin:
        twin.fail_to_release("crashes-early", prelude="exit 1")
        twin.fail_to_release("lacks-its-image", image=MISSING_IMAGE)
        twin.fail_to_release("crashes-late", prelude="sleep 12; exit 1")
        twin.release("slow", prelude="sleep 20")


def change_how_the_twin_is_reached(week: Week) -> None:
    with PlainShop(week) as twin:
        elsewhere = {"service": "front", "host": "moved.localhost", "published_port": 8301}
        twin.fail_to_release("unmigrated", migration="exit 1", **elsewhere)
        twin.fail_to_release("crashes-on-another-port", prelude="exit 1", port=8001)
        twin.release("on-another-port", port=8001)
        twin.release("in-another-network", network="inner")


def release_an_unreachable_twin(week: Week) -> None:
    with PlainShop(week) as twin:
        mistake = week.chance.choice([{"address": "127.0.0.1"}, {"prelude": "sleep 99999"}])
        twin.fail_to_release("unreachable", **mistake)
        twin.release("corrected")
