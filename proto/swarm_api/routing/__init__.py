"""The rules of HTTP routes that the programs share: host names, validation, and the labels of other routers.

Everything here is pure.
"""
