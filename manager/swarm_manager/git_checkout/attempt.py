"""What the leader asks of a repository: its server's keys, its head, and a deploy of that head."""

import codecs
import json
import os
import sys
from collections.abc import Awaitable, Callable, Mapping
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import NamedTuple

from swarm_api import defaults

from swarm_manager.git_checkout.clone import Clone, Head
from swarm_manager.git_checkout.remote import CheckoutError, HostKeys, Remote, is_ssh, parse_host_keys, server_of
from swarm_manager.git_checkout.sandbox import Sandbox, new_sandbox, require_program

_SCAN_TIMEOUT_S = 5
_PYTHON_VARIABLES = ("PYTHONPATH", "PYTHONPYCACHEPREFIX", "PYTHONDONTWRITEBYTECODE")
_SHORT_COMMIT_LENGTH = 7


class Deployed(NamedTuple):
    """A commit whose deploy the managers have accepted. Its tasks may not run yet."""

    commit: str
    subject: str
    is_changed: bool  #: the deploy has created, changed or removed something
    warnings: tuple[str, ...] = ()  #: those of `up`, except of unset variables


class Job(NamedTuple):
    """What `deploy_process.py` receives."""

    group: int
    socket: str
    clone: str
    path: str
    stack: str
    variables: dict[str, str]
    folder: str  #: what the stack records as its folder: the same for every clone
    commit: str  #: as a revision shows it
    commit_id: str  #: the whole hash
    submodules: list[str]
    filtered: list[str]  #: see `Unfetched`


async def host_keys_of(url: str) -> HostKeys:
    """Ask an ssh server for its keys, which a person has to confirm. HTTPS has none. Raises CheckoutError."""
    server = server_of(url)
    if not is_ssh(url):
        return HostKeys("", ())
    require_program("ssh-keyscan", "openssh-client")
    command = ["ssh-keyscan", "-T", str(_SCAN_TIMEOUT_S), "-p", str(server.port), "--", server.host.strip("[]")]
    async with new_sandbox() as sandbox:
        try:
            ended = await sandbox.run(command, user=sandbox.group, timeout_s=3 * _SCAN_TIMEOUT_S, environment={})
            return parse_host_keys(ended.output.decode(errors="replace"))
        except (TimeoutError, CheckoutError):
            raise CheckoutError(
                f"No ssh server answers on port {server.port} of {server.host}; "
                "check the URL, and that the managers reach it.",
                is_outage=True,
            ) from None


async def head_of(remote: Remote) -> Head:
    """Ask the server for the head of the branch. Raises CheckoutError."""
    async with new_sandbox() as sandbox:
        return await Clone(sandbox, remote).find_head()


async def heads_of(remote: Remote) -> dict[str, str]:
    """Ask the server for the commits of all branches, by their names. Raises CheckoutError."""
    async with new_sandbox() as sandbox:
        return await Clone(sandbox, remote).list_heads()


async def deploy_head(
    remote: Remote,
    stack: str,
    path: str,
    variables: Mapping[str, str],
    serve: Callable[[Path], AbstractAsyncContextManager[object]],
    on_commit: Callable[[str, str], Awaitable[object]],
    on_output: Callable[[str], object],
) -> Deployed:
    """Deploy the branch's present head as `up --build` would. Raises CheckoutError, and what the callbacks raise.

    `path` is the compose file or its folder, in the repository. `serve` serves the API on a unix socket while it is
    entered. `on_commit` gets the commit and its subject before anything is deployed; one too large to fetch fails
    before that. `on_output` gets the log in parts, with their line breaks. Cancelling ends all processes.
    """
    async with new_sandbox() as sandbox:
        clone = Clone(sandbox, remote)
        commit, subject = await clone.fetch()
        await on_commit(commit, subject)
        unfetched = await clone.check_out(commit)
        socket = sandbox.folder / "manager.sock"
        job = Job(
            group=sandbox.group,
            socket=str(socket),
            clone=str(clone.files.resolve()),
            path=path,
            stack=stack,
            variables=dict(variables),
            folder=f"{remote.url}#{path}" if path else remote.url,
            commit=f"{commit[:_SHORT_COMMIT_LENGTH]} {subject[:72]}".strip(),
            commit_id=commit,
            submodules=unfetched.submodules,
            filtered=unfetched.filtered,
        )
        async with serve(socket):
            sandbox.share(socket, 0o660)
            return await _run(sandbox, job, subject, on_output)


async def _run(sandbox: Sandbox, job: Job, subject: str, on_output: Callable[[str], object]) -> Deployed:
    """Run the process that deploys."""
    decoder = codecs.getincrementaldecoder("utf-8")(errors="replace")

    def log(part: bytes) -> None:
        on_output(decoder.decode(part))

    try:
        ended = await sandbox.run(
            [sys.executable, "-I" if sys.flags.isolated else "-P", "-m", f"{__package__}.deploy_process"],
            user=None,
            timeout_s=defaults.GIT_DEPLOY_TIMEOUT_S,
            environment={name: os.environ[name] for name in _PYTHON_VARIABLES if name in os.environ},
            stdin=json.dumps(job).encode(),
            on_errors=log,
        )
    except TimeoutError:
        raise CheckoutError(
            f"The commit was not built and deployed within {defaults.GIT_DEPLOY_TIMEOUT_S // 60} minutes; "
            "make its builds faster, or build its images elsewhere."
        ) from None
    if ended.status:
        raise CheckoutError(
            f"The process that deploys the commit ended with status {ended.status}; see the log, and check that the "
            f"project loads within {defaults.GIT_CPU_S} s of CPU time and {defaults.GIT_MEMORY_BYTES // 2**20} MiB."
        )
    result = json.loads(ended.output)
    if "error" in result:
        raise CheckoutError(result["error"], is_outage=result["is_outage"])
    return Deployed(job.commit_id, subject, bool(result["is_changed"]), tuple(result["warnings"]))
