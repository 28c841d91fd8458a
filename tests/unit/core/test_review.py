"""The warnings that are kept from review to review equal those that a first review finds."""

import random

from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_api.kinds import CLUSTER, kind_of
from swarm_api.objects_pb2 import Secret, Service
from swarm_manager.core.overview.managers import Managers
from swarm_manager.core.overview.review import Review, next_review
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.core.state.times import only_utc
from swarm_manager.core.state.transaction import Transaction

from tests.unit.manager import stores

NOW_NS = 10**12
IMAGES = ["one:1", "two:1"]


def some_service(dice: random.Random) -> Service:
    name = dice.choice("abc")
    spec = {"annotations": {"name": name}, "task": {"container": {"image": dice.choice(IMAGES)}}}
    extras = {
        "endpoint": {"ports": [{"published_port": dice.choice([22, 8080]), "target_port": 80}]},
        "backups": [{"path": dice.choice(["/data", "/logs"])}],
        "routes": [{"hosts": [f"{name}.test"], "port": 80, "basic_auth": {"secret": "staff"}}],
    }
    spec |= {key: value for key, value in extras.items() if dice.random() < 0.4}
    return Service(id=name, spec=spec, pending_delete=dice.random() < 0.1)


def some_object(dice: random.Random):
    node = stores.node(dice.choice(["n1", "n2"]))
    node.description.images.add(id=bytes(32), names=[dice.choice(IMAGES)])
    secret = Secret(id="s1", spec={"annotations": {"name": "staff"}, "data": b"ann:$6$salt$" + b"a" * 86})
    return dice.choice([node, secret, BackupTarget(id="t1"), some_service(dice), some_service(dice)])


def test_each_change_reaches_the_warnings_without_time_passing():
    dice, txn, review, kinds = random.Random(1), Transaction(Snapshot()), Review(), set()
    txn.put(CLUSTER.number, stores.cluster())
    for index in range(400):
        changed = some_object(dice)
        if dice.random() < 0.3:
            txn.delete(kind_of(changed).number, changed.id)
        else:
            txn.put(kind_of(changed).number, changed)
        view = txn.snapshot(index)

        review, first = (next_review(old, view, Managers(), NOW_NS, NOW_NS, only_utc) for old in (review, Review()))

        assert sorted(map(str, review.warnings)) == sorted(map(str, first.warnings))
        assert all(bool(route.closed) != bool(view.secrets) for route in route_table(view).routes.values())
        kinds.update(problem.kind for problem, _ in first.warnings)
    assert kinds >= {"port", "image_spare", "route_closed", "backup_failed"}
