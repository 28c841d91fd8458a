"""What manager, worker and command line share: the protocol (*.proto and its stubs), files, settings and helpers.

Imports none of the three.
"""
