"""The cluster at a glance: a row and a judgement for each node, service and task, and what is wrong.

May import core.cluster and all below it. Start at `picture.py`.
"""
