"""Opens the shop, and plays steps with a judgement after each."""

import random
import time
from collections.abc import Callable, Collection, Sequence

from tests.e2e.week.customer import Customer
from tests.e2e.week.judge import DATA, Judge
from tests.e2e.week.premises import Premises
from tests.e2e.week.shop import Shop

Step = Callable[["Week"], None]


class Week:
    """All that a step works with. One week can follow another in the same shop."""

    def __init__(self, premises: Premises) -> None:
        self.premises = premises
        self.chance = random.Random()
        self.shop = Shop(premises)
        self.shop.up(self.shop.live)
        self.shop.note_deployed(self.shop.live)
        self.customer = Customer(premises)
        self.judge = Judge(self.shop, self.customer)
        self.judge.check()

    def play(self, steps: Sequence[Step], seed: int, unnoticed: Collection[Step] = ()) -> None:
        """Play the steps. No order may fail during those that are `unnoticed`."""
        self.chance.seed(seed)
        self.shop.transcript.clear()
        orders, failures = len(self.customer.orders), len(self.customer.failures)
        try:
            with self.customer.shopping():
                for step in steps:
                    self._play_one(step, step in unnoticed)
        except Exception as error:
            error.add_note(self._describe())
            raise
        rows, files = (len(self.judge.owed(name)) for name in DATA)
        print(
            f"Seed {seed} held: {len(steps)} steps, {len(self.customer.orders) - orders} orders acknowledged, "
            f"{len(self.customer.failures) - failures} failed; the shop has {rows} rows and {files} files."
        )

    def _play_one(self, step: Step, is_unnoticed: bool) -> None:
        print(f"{time.strftime('%X')} {step.__name__}", flush=True)
        began = time.time()
        step(self)
        self.judge.check()
        if is_unnoticed:
            failures = [failure for sent_at, failure in self.customer.failures if sent_at > began]
            assert not failures, f"orders failed during {step.__name__}: {failures}"

    def _describe(self) -> str:
        swarm = self.premises.swarm
        questions = ("service ls", "stack ps --no-trunc shop", "stack history shop", "service logs -t -n 5 shop_web")
        answers = [swarm.cli(*question.split(), check=False).stdout for question in questions]
        return "\n".join([*self.shop.transcript, *answers, swarm.describe()])
