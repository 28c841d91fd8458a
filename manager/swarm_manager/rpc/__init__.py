"""The way into a manager: who calls, what they may call, which manager answers, and how errors are reported.

May import store, ca and core.
"""
