"""Fetches a git repository and deploys a commit of it, without the manager's rights or files.

A repository is untrusted input. Each call gets a folder and a group of its own (`sandbox.py`), in which git runs
(`clone.py`) and then, once the login is gone, the code of `swarm-cli up --build` (`deploy_process.py`). That process
reads only the clone (`clone_files.py`), and reaches the cluster only through a socket in its folder.

    remote.py           addresses, logins and host keys, as values
    clone_inputs.py     what a project uses of its clone, and what it lacks there
    attempt.py          what the leader calls
"""

from swarm_manager.git_checkout.attempt import Deployed, deploy_head, head_of, heads_of, host_keys_of
from swarm_manager.git_checkout.clone import Head
from swarm_manager.git_checkout.remote import CheckoutError, HostKeys, Remote, check_url, is_ssh, parse_host_keys

__all__ = [
    "CheckoutError",
    "Deployed",
    "Head",
    "HostKeys",
    "Remote",
    "check_url",
    "deploy_head",
    "head_of",
    "heads_of",
    "host_keys_of",
    "is_ssh",
    "parse_host_keys",
]
