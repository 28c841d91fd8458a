"""The operator as a fault: the manual's procedures for managers, drawn from a seed, on nodes with real engines.

plan.py         the steps of a seed
site.py         the hosts, and whether the cluster on them is whole
writers.py      a client at each manager
procedures.py   what the operator types, and the outages in between
faults.py       kills, stalled syncs and a closed port
judge.py        which writes and containers must still be there
run.py          one run, from one manager to the verdict
"""
