"""The name that `swarm_manager.core.certificates.pem_files` has in release 0.4."""

from swarm_manager.core.certificates.pem_files import NO_CERTIFICATE, UNREADABLE, read_chain, read_key, write_pem

__all__ = ["NO_CERTIFICATE", "UNREADABLE", "read_chain", "read_key", "write_pem"]
