"""The node's rules in nftables and iptables; `tables.py` lists them, and says which module writes each.

May import kernel, the plan, the engine's driver, and what these import.
"""
