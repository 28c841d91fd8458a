"""A month with a Django application, by the commands of docs/use/web-application.md: `scripts/soak month`.

    SOAK_STEPS=new_password,major_upgrade    after the first deploy, only these of month/steps.py

Visitors write rows and uploads all the time. After each step, PostgreSQL and the volume must have all that the site has
acknowledged, and no request may have failed unless the page announces it. The first run builds the images from Debian's
packages, in some minutes.
"""

import os
from pathlib import Path

import pytest

from testbed.cluster import Testbed
from tests.e2e.month.play import Month
from tests.e2e.month.premises import Premises
from tests.e2e.month.steps import STEPS, first_deploy

CHOSEN = os.environ.get("SOAK_STEPS", "").replace(",", " ").split()


@pytest.mark.timeout(3600)
def test_a_month_loses_nothing_and_fails_only_where_it_says_so(testbed: Testbed, tmp_path: Path) -> None:
    known = [step.__name__ for step in STEPS]
    assert set(CHOSEN) <= set(known), f"SOAK_STEPS takes {', '.join(known)}"
    steps = [step for step in STEPS if step.__name__ in (CHOSEN or known)]
    month = Month(Premises(testbed, tmp_path))
    try:
        for step in (first_deploy, *steps):
            month.play(step)
    except Exception:
        print(month.premises.swarm.describe())
        raise
    finally:
        month.visitors.stop()
        print("\n".join(["", *month.report]))
    month.assert_nothing_lost()
    month.assert_announced(month.visitors.failures)
    if not CHOSEN:
        assert month.premises.reader.left_out == []
