"""Runs git in a sandbox: asks for the head of a branch, fetches it, and writes its files."""

import asyncio
import base64
import os
import re
import shutil
from typing import NamedTuple

from swarm_api import defaults

from swarm_manager.git_checkout.remote import (
    CheckoutError,
    Remote,
    is_ssh,
    parse_host_keys,
    private_key,
    server_of,
    user_and_token,
)
from swarm_manager.git_checkout.sandbox import Ended, Sandbox, require_program

_SSH_USER_ID = 65534  # ssh refuses to run as a user without an account; the group still sets it apart
_BRANCHES = "refs/heads/"
_SHA1_LENGTH = 40
_MAX_SUBJECT_LENGTH = 200
_MAX_QUOTE_LENGTH = 300
_SETTINGS = (
    "core.hooksPath=/dev/null",
    "fetch.unpackLimit=1",  # all arrives in one file, whose size the kernel limits
    "gc.auto=0",
    "maintenance.auto=false",
    "pack.threads=1",
    "http.lowSpeedLimit=1",
    f"http.lowSpeedTime={defaults.GIT_ANSWER_TIMEOUT_S}",
)
_SSH_OPTIONS = (
    "BatchMode=yes",
    "StrictHostKeyChecking=yes",
    "GlobalKnownHostsFile=/dev/null",
    "UpdateHostKeys=no",
    "CheckHostIP=no",
    "IdentitiesOnly=yes",
    "ServerAliveInterval=10",
    "LogLevel=ERROR",
)
#: What git and ssh say, and what it means. They have one exit status for all of it.
_CAUSES = {
    r"Host key verification failed": (
        "The host key of {host} is not the one that was confirmed; "
        "if the server really has a new key, follow the repository again with that key (--host-key)."
    ),
    r"certificate (verif|problem|subject)|SSL: ": (
        "The certificate of {host} is not trusted ({said}); renew it, or add its CA to the managers' machines."
    ),
    r"Permission denied \(": (
        "{host} refused the login ({said}); "
        "give a secret with a private key that has no passphrase and may read the repository."
    ),
    r"Authentication failed|could not read Username|returned error: 40[13]": (
        "{host} refused the login ({said}); give a secret with a token or 'user:token' that may read the repository."
    ),
}


class Head(NamedTuple):
    """The newest commit of a branch."""

    branch: str
    commit: str


class Unfetched(NamedTuple):
    """The paths at which a clone may differ from a person's checkout."""

    submodules: list[str]
    filtered: list[str]  #: the files that .gitattributes gives a filter, which is not run


class Clone:
    """One use of a remote repository. All methods raise CheckoutError."""

    def __init__(self, sandbox: Sandbox, remote: Remote) -> None:
        self._sandbox = sandbox
        self._remote = remote
        self._server = server_of(remote.url)
        self._user = _SSH_USER_ID if is_ssh(remote.url) else sandbox.group
        self._work = sandbox.make_folder("work", 0o770)
        self._logins = sandbox.make_folder("login", 0o750)
        self._git_folder = self._work / "git"
        self.files = sandbox.make_folder("repository", 0o775)  #: where `check_out` writes
        self._settings = list(_SETTINGS)
        self._hidden: list[str] = []
        self._environment = {
            "HOME": "/nonexistent",
            "GIT_DIR": str(self._git_folder),
            "GIT_CONFIG_NOSYSTEM": "1",
            "GIT_TERMINAL_PROMPT": "0",
            "GIT_ALLOW_PROTOCOL": "ssh" if is_ssh(remote.url) else "https",
        }

    async def find_head(self) -> Head:
        """Ask the server for the head of the branch."""
        await self._prepare()
        branch = self._remote.branch
        wanted = _BRANCHES + branch if branch else "HEAD"
        ended = await self._git("ls-remote", "--symref", "--", self._remote.url, wanted, is_quick=True)
        if ended.status:
            raise self._unreadable(ended)
        listing = ended.output.decode(errors="replace")
        if not branch and (default := re.search(rf"^ref: {_BRANCHES}(\S+)\tHEAD$", listing, re.MULTILINE)):
            branch = default[1]
        found = re.search(rf"^([0-9a-f]{{40,64}})\t{re.escape(wanted)}$", listing, re.MULTILINE)
        if found is None or not branch:
            missing = f"branch '{branch}'" if self._remote.branch else "default branch"
            raise CheckoutError(f"The repository has no {missing}; push it, or follow another branch.", is_outage=True)
        return Head(branch, found[1])

    async def list_heads(self) -> dict[str, str]:
        """Ask the server for the commits of all branches. An answer that may lack some is an error."""
        await self._prepare()
        ended = await self._git("ls-remote", "--heads", "--", self._remote.url, is_quick=True)
        if ended.status:
            raise self._unreadable(ended)
        listing = ended.output.decode(errors="replace")
        found = re.findall(rf"^([0-9a-f]{{40,64}})\t{_BRANCHES}(.+)\n", listing, re.MULTILINE)
        if not found or len(found) != listing.count("\n"):  # as from a mirror that is being filled
            raise CheckoutError(
                "The server lists no branch at all, or not only branches, so no preview is changed; check the URL.",
                is_outage=True,
            )
        return {branch: commit for commit, branch in found}

    async def fetch(self) -> tuple[str, str]:
        """Fetch the head without its history, and delete the login. Return the commit and its subject."""
        head = await self.find_head()
        self._require_room(defaults.MAX_CLONE_BYTES)
        template = self._sandbox.make_folder("template", 0o750)
        self._sandbox.make_folder("template/info", 0o750)
        self._sandbox.write("template/info/attributes", "* -ident\n")  # it could make files ten times as large
        hashes = "sha1" if len(head.commit) == _SHA1_LENGTH else "sha256"
        await self._local("init", "--quiet", "--bare", f"--template={template}", f"--object-format={hashes}")
        options = ("--quiet", "--depth=1", "--no-tags", "--no-recurse-submodules")
        ended = await self._git("fetch", *options, "--", self._remote.url, _BRANCHES + head.branch)
        shutil.rmtree(self._logins)
        if ended.status:
            packs = self._git_folder.glob("objects/pack/*")
            is_too_large = any(pack.lstat().st_size >= defaults.MAX_CLONE_BYTES for pack in packs)
            raise _too_large() if is_too_large else self._unreadable(ended)
        described = await self._local("log", "-1", f"--format=%H %<({_MAX_SUBJECT_LENGTH},trunc)%s", "FETCH_HEAD")
        commit, _, subject = described.decode(errors="replace").partition(" ")
        return commit, _one_line(subject)[:_MAX_SUBJECT_LENGTH]

    async def check_out(self, commit: str) -> Unfetched:
        """Write the files of the fetched commit, if they are within the limits."""
        listing = await self._local("ls-tree", "-r", "-t", "-z", "--format=%(objecttype) %(objectsize) %(path)", commit)
        if listing.count(b"\0") > defaults.MAX_CLONE_FILES:
            raise _too_large()
        size_bytes = await asyncio.to_thread(_total_size, listing)
        if size_bytes > defaults.MAX_CLONE_BYTES:
            raise _too_large()
        self._require_room(size_bytes)
        await self._local(f"--work-tree={self.files}", "read-tree", "--reset", "-u", commit)
        self.files.chmod(0o755)
        with_filter = ("ls-files", "-z", "--", ":(exclude,attr:!filter)")
        filtered = await self._local("-C", str(self.files), f"--work-tree={self.files}", *with_filter)
        return Unfetched(
            submodules=[os.fsdecode(path) for path in re.findall(rb"(?:^|\0)commit +- ([^\0]+)", listing)],
            filtered=os.fsdecode(filtered).split("\0")[:-1],
        )

    async def _prepare(self) -> None:
        require_program("git", "git")
        if is_ssh(self._remote.url):
            self._prepare_ssh()
        else:
            await self._prepare_https()

    def _prepare_ssh(self) -> None:
        require_program("ssh", "openssh-client")
        try:
            host_keys = parse_host_keys(self._remote.host_keys)
        except CheckoutError as error:
            raise CheckoutError(str(error), is_outage=True) from None
        known_hosts = self._sandbox.write("login/known_hosts", host_keys.text)
        key = self._sandbox.write("login/key", private_key(self._remote.login)) if self._remote.login else "none"
        options = (*_SSH_OPTIONS, f"UserKnownHostsFile={known_hosts}", f"IdentityFile={key}")
        self._environment["GIT_SSH_COMMAND"] = " ".join(["ssh -F /dev/null", *(f"-o {option}" for option in options)])
        self._environment["GIT_SSH_VARIANT"] = "ssh"

    async def _prepare_https(self) -> None:
        from swarm_api._outgoing.programs import trusted_cas, usable_proxy  # not above: HTTP clients are large

        authorities = self._sandbox.write("login/authorities", await asyncio.to_thread(trusted_cas))
        self._environment["GIT_SSL_CAINFO"] = str(authorities)
        if proxy := await usable_proxy(self._remote.url):
            self._environment["https_proxy"] = proxy
            self._hidden.append(proxy)
        if self._remote.login:
            user, token = user_and_token(self._remote.login)
            file = self._sandbox.write("login/token", f"username={user}\npassword={token}\n")
            self._hidden += [base64.b64encode(f"{user}:{token}".encode()).decode(), token or user]
            # Only this server gets the login, and none that it redirects to. The `#` drops the word that git adds.
            self._settings.append(f"credential.https://{self._server.host}:{self._server.port}.helper=!cat {file} #")

    async def _git(self, *arguments: str, is_quick: bool = False) -> Ended:
        timeout_s = defaults.GIT_ANSWER_TIMEOUT_S if is_quick else defaults.GIT_CLONE_TIMEOUT_S
        settings = [word for setting in self._settings for word in ("-c", setting)]
        command = ["git", *settings, *arguments]
        try:
            return await self._sandbox.run(command, user=self._user, timeout_s=timeout_s, environment=self._environment)
        except TimeoutError:
            raise CheckoutError(
                f"The repository on {self._server.host} could not be read within {timeout_s} s; "
                "check that the managers reach that server.",
                is_outage=True,
            ) from None

    async def _local(self, *arguments: str) -> bytes:
        """Run a command that needs no server, so that its failure is the commit's unless the disk is full."""
        ended = await self._git(*arguments)
        if ended.status:
            self._require_room(0)
            raise CheckoutError(f"Git cannot check the commit out ({self._quote(ended)}); push a corrected one.")
        return ended.output

    def _require_room(self, size_bytes: int) -> None:
        """Leave room for the manager's journal, which is usually on the same disk."""
        needed_bytes = size_bytes + defaults.MIN_FREE_DISK_BYTES
        if shutil.disk_usage(self._work).free < needed_bytes:
            raise CheckoutError(
                f"The leader has less than the {needed_bytes // 2**20} MiB free in {self._sandbox.folder.parent} "
                "that a clone may need; make room there.",
                is_outage=True,
            )

    def _unreadable(self, ended: Ended) -> CheckoutError:
        unknown = "The repository on {host} cannot be read ({said}); check the URL, and that the managers reach it."
        sentence = next((text for sign, text in _CAUSES.items() if re.search(sign, ended.errors)), unknown)
        return CheckoutError(sentence.format(host=self._server.host, said=self._quote(ended)), is_outage=True)

    def _quote(self, ended: Ended) -> str:
        """Return git's reason without the login, which a server could repeat."""
        said = ended.errors.partition("fatal: Could not read from remote repository")[0]
        for hidden in filter(None, self._hidden):
            said = said.replace(hidden, "***")
        said = _one_line(re.sub(r"(?m)^(fatal|error): ", "", said)).rstrip(".")
        return said[-_MAX_QUOTE_LENGTH:] or f"git ended with status {ended.status}"


def _total_size(listing: bytes) -> int:
    return sum(int(size) for size in re.findall(rb"(?:^|\0)blob (\d+) ", listing))


def _too_large() -> CheckoutError:
    return CheckoutError(
        f"The commit has more than {defaults.MAX_CLONE_BYTES // 2**20} MiB, or more than "
        f"{defaults.MAX_CLONE_FILES:,} files and folders; keep what is deployed in a smaller repository."
    )


def _one_line(text: str) -> str:
    """Return a stranger's text without anything that a terminal would obey."""
    return " ".join("".join(letter if letter.isprintable() else " " for letter in text).split())
