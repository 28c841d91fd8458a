"""What manager, worker and command line share: the protocol (*.proto and its stubs), files, settings and helpers.

Imports none of the three.
"""

import sys

from swarm_api.compat import MovedModules

sys.meta_path.append(MovedModules())
