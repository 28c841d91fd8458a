"""A collection stops the Raft thread too, so none may traverse much of a growing state."""

import subprocess
import sys

GROWING_STATE = """
import gc
from swarm_manager.store.gc_tuning import tune_gc

def count(phase, info):
    if phase == "start":
        print(sum(len(gc.get_objects(generation)) for generation in range(info["generation"] + 1)))

tune_gc()
gc.callbacks.append(count)
state = [[] for _ in range(1_000_000)]
gc.callbacks.clear()
"""


def test_a_growing_state_is_collected_in_small_parts():
    done = subprocess.run([sys.executable, "-c", GROWING_STATE], capture_output=True, text=True, check=True)
    assert 0 < max(map(int, done.stdout.split())) < 150_000
