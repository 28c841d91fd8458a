"""To be imported before pyroute2: its submodules can then be imported without the rest of the library.

pyroute2's `__init__` imports all of it, of which the worker needs only IPRoute: 5 MB more on every node.
"""

import importlib.util
import sys

_spec = importlib.util.find_spec("pyroute2")
if _spec and "pyroute2" not in sys.modules:
    sys.modules["pyroute2"] = importlib.util.module_from_spec(_spec)  # the package, with its __init__ not run
