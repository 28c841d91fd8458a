"""The operator's program that sets and removes the TXT records of DNS-01 challenges."""

import asyncio
import contextlib
import os
import signal
from dataclasses import dataclass

from swarm_api.syntax.quantities import parse_duration_ns

from swarm_manager.acme_client.session import OrderError
from swarm_manager.config import Settings

_TIMEOUT_S = 300


@dataclass(frozen=True, slots=True)
class DnsHook:
    """Comes from the manager's own settings only, so that the API cannot choose what runs."""

    path: str = ""
    wait_s: float = 0  # for a new record to reach all name servers

    @classmethod
    def of(cls, settings: Settings) -> "DnsHook":
        """Return the hook that the settings name."""
        return cls(settings.acme_dns_hook, parse_duration_ns(settings.acme_dns_wait) / 1e9)

    def check(self) -> None:
        """Raise OrderError unless the hook can be run."""
        if not self.path:
            raise OrderError("A wildcard needs a DNS record; set acme_dns_hook in the settings of every manager.")
        if not os.access(self.path, os.X_OK):
            raise OrderError(f"The DNS hook {self.path} is missing or not executable on the leading manager.")

    async def run(self, action: str, host: str, value: str) -> None:
        """Run `present` or `cleanup`. Its output may hold credentials, so it goes to the manager's log only."""
        record = f"_acme-challenge.{host.removeprefix('*.')}."
        try:
            process = await asyncio.create_subprocess_exec(
                self.path, action, record, value, stdin=asyncio.subprocess.DEVNULL, start_new_session=True
            )
        except OSError as error:
            raise OrderError(f"The DNS hook {self.path} cannot be run: {error.strerror}.") from error
        try:
            async with asyncio.timeout(_TIMEOUT_S):
                status = await process.wait()
        except TimeoutError as error:
            raise OrderError(f"The DNS hook {self.path} did not end within {_TIMEOUT_S} s.") from error
        finally:
            if process.returncode is None:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
                await process.wait()
        if status:
            raise OrderError(f"The DNS hook {self.path} ended with status {status}; see the leading manager's log.")
