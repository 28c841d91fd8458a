"""Who calls over HTTP: sessions in cookies, tokens in headers, and the routes that log a browser in and out.

May import gateway, rpc, ca, store and core.
"""
