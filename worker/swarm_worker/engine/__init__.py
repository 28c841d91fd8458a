"""Docker's engine as the worker's runtime, and as the driver of its networks.

The only package that imports `docker`. May import core, and tasks and net, whose interfaces it implements.
"""
