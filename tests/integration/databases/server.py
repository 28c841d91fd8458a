"""A database server in a folder of its own, and the recipes as a container would run them."""

import shutil
import signal
import subprocess
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from swarm_api.specs_pb2 import BackupPolicy, ContainerSpec
from swarm_manager.core.backups.databases import recipe_env, with_recipe

from tests.integration.databases.programs import from_debian
from tests.ports import free_port

PASSWORD = "hush 'a' \"b\" \\n $(c) `d` #;%s*é"
TOOLS = "cat chown cp cut dd grep gzip id mv od readlink rm sed sleep stat sync tail tr truncate wc"


class Server:
    """Subclasses have `database`, `command_line` and `is_ready`."""

    stop_signal = signal.SIGTERM

    def __init__(self, shell, programs, libraries=""):
        """`shell` is dash as in Debian's images, bash as in Oracle's, or busybox with its tools as in Alpine's."""
        self.folder = Path(tempfile.mkdtemp(prefix="database-"))
        shutil.chown(self.folder, "nobody")
        self.data = self.folder / "data"
        self.tools = self.folder / "bin"
        self.tools.mkdir()
        if shell == "busybox":
            subprocess.run([from_debian("busybox-static") / "bin/busybox", "--install", "-s", self.tools], check=True)
        else:
            (self.tools / "sh").symlink_to(shutil.which(shell))
            for tool in TOOLS.split():
                (self.tools / tool).symlink_to(shutil.which(tool))
        for program in programs:
            (self.tools / program.name).symlink_to(program)
        self.port = free_port()
        self.base_env = {"PATH": str(self.tools), "LD_LIBRARY_PATH": libraries, "HOME": str(self.folder)}
        self.env = {}
        self.container = ContainerSpec()
        self.process = None
        self.said = ""  # by the latest dump or load

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop()
        shutil.rmtree(self.folder)

    def file(self, name, text):
        (self.folder / name).write_text(text + "\n")
        return str(self.folder / name)

    def run(self, *command, stdin=b"", env=None, check=True):
        env = self.base_env | (env or {})
        ended = subprocess.run(
            command, input=stdin, env=env, user="nobody", cwd=self.folder, capture_output=True, timeout=300, check=False
        )
        assert not (check and ended.returncode), ended.stderr.decode()
        return ended

    def start(self, *options):
        command = [*self.command_line(), *options]
        self.process = subprocess.Popen(command, env=self.base_env | self.env, user="nobody", cwd=self.folder)
        self.until(self.is_ready)

    def until(self, condition):
        deadline = time.monotonic() + 180
        while not condition():
            assert self.process.poll() is None
            assert time.monotonic() < deadline
            time.sleep(0.1)

    def stop(self):
        if self.process:
            self.process.send_signal(self.stop_signal)
            self.process.wait()

    def dump(self):
        return self._recipe("dump", b"", check=True).stdout

    def load(self, dump):
        self._recipe("load", dump, check=True)

    def failure(self, key, dump=b""):
        """Return the message of a command that has to fail."""
        ended = self._recipe(key, dump, check=False)
        assert ended.returncode
        return ended.stderr.decode()

    def load_during_setup(self, dump):
        """Begin a load while the temporary server runs, and start the real one once the load waits for it."""
        sleep, waited = self.tools / "sleep", self.folder / "waited"
        sleep.unlink()
        sleep.write_text(f"#!/bin/sh\n: >{waited}\nexec /bin/sleep 0.2\n")
        sleep.chmod(0o755)
        with ThreadPoolExecutor() as pool:
            loading = pool.submit(self.load, dump)
            self.until(lambda: waited.exists() or loading.done())
            assert not loading.done(), loading.result()
            self.stop()
            self.start()
            loading.result()

    def assert_needs_its_data_on_a_mount(self, monkeypatch):
        holder = next(folder for folder in self.folder.parents if folder.is_mount())
        monkeypatch.setitem(self.env, "SWARM_MOUNTS", f"/elsewhere\n{holder}")
        dump = self.dump()
        assert "outside" not in self.said
        monkeypatch.setitem(self.env, "SWARM_MOUNTS", "/elsewhere")
        self.dump()
        assert "raftswarm-warning: The server keeps its data in /" in self.said
        assert self._recipe("load", dump, check=False).returncode == 1
        assert "outside the service's volumes" in self.said

    def _recipe(self, key, stdin, check):
        policy = with_recipe(BackupPolicy(database=self.database))
        added = dict(variable.split("=", 1) for variable in recipe_env(policy, self.container))
        ended = self.run(*getattr(policy, key).command, stdin=stdin, env=self.env | added, check=check)
        assert b"hush" not in ended.stderr
        self.said = ended.stderr.decode()
        return ended
