"""The control loops that run only while this manager leads, and what starts and ends them.

May import relay, dispatcher, rpc, ca, store and core.
"""
