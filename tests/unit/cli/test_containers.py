"""`cp`, `exec`, `attach`, `top` and `network trace`, from the command line to what a node is asked."""

import asyncio
import io
import json
import os
import tarfile
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import grpc
import pytest
from google.protobuf.message import Message
from swarm_api import containers_pb2 as api
from swarm_api.client.access import Access, Endpoint
from swarm_api.client.client import Client
from swarm_api.trace_pb2 import LookUpNameRequest, NameLookup
from swarm_manager.rpc.status import StatusError

from tests.unit.cli.conftest import Run
from tests.unit.served_cluster import ServedCluster

pytestmark = pytest.mark.long

Feed = Callable[[bytes], None]


class Container:
    """`NodeCalls` to a container whose files are in a folder, and whose processes print their input in capitals."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.asked: list[Any] = []
        self.end: api.ProcessEnd | None = api.ProcessEnd(exit_code=3)
        self.archive: bytes | None = None  #: sent in place of the true one

    async def call(
        self, node_id: str, method: str, requests: AsyncIterator[bytes], over: asyncio.Event | None = None
    ) -> AsyncGenerator[bytes, None]:
        first = await anext(requests)
        if method in ("Exec", "Attach"):
            answers = self._process(api.ExecRequest if method == "Exec" else api.AttachRequest, first, requests)
            async for answer in answers:
                yield answer.SerializeToString()
        elif method == "PutArchive":
            data = b"".join([api.PutArchiveRequest.FromString(raw).data async for raw in requests])
            self._extract(api.PutArchiveRequest.FromString(first).start.folder, data)
            yield b""
        else:
            for message in self._answers(method, first):
                yield message.SerializeToString()

    async def _process(self, kind: Any, first: bytes, others: AsyncIterator[bytes]) -> AsyncIterator[Message]:
        self.asked.append(start := kind.FromString(first).start)
        handle = api.InterruptCommandRequest(task_id=start.task_id, command_id="c") if start.HasField("owner") else None
        yield api.ProcessOutput(started=True, interrupt=handle)
        if start.stdin:
            async for raw in others:
                yield api.ProcessOutput(stdout=kind.FromString(raw).input.stdin.upper())
        if self.end is not None:
            yield api.ProcessOutput(end=self.end)

    def _answers(self, method: str, raw: bytes) -> Iterator[Message]:
        if method == "StatPath":
            yield self._stat(api.StatPathRequest.FromString(raw).path)
        elif method == "GetArchive":
            path = api.GetArchiveRequest.FromString(raw).path
            yield api.ArchiveChunk(stat=self._stat(path))
            with tarfile.open(fileobj=(made := io.BytesIO()), mode="w") as tar:
                tar.add(self._at(path), path.rpartition("/")[2])
            yield api.ArchiveChunk(data=made.getvalue() if self.archive is None else self.archive)
        elif method == "InterruptCommand":
            self.asked.append(api.InterruptCommandRequest.FromString(raw))
            yield api.InterruptCommandResponse()
        elif method == "ListProcesses":
            self.asked.append(api.ListProcessesRequest.FromString(raw))
            yield api.ListProcessesResponse(titles=["PID", "CMD"], processes=[{"values": ["1", "nginx\x1b[2J"]}])
        else:
            assert method == "LookUpName"
            self.asked.append(LookUpNameRequest.FromString(raw))
            yield NameLookup()

    def _at(self, path: str) -> Path:
        return self.root / path.lstrip("/")

    def _stat(self, path: str) -> api.PathStat:
        found = self._at(path)
        if found.is_symlink():
            return api.PathStat(link_target=str(found.readlink()))
        if not found.exists():
            raise StatusError(grpc.StatusCode.NOT_FOUND, f"There is no {path} in the container.")
        return api.PathStat(is_folder=found.is_dir(), is_file=found.is_file())

    def _extract(self, folder: str, data: bytes) -> None:
        self._stat(folder)
        with tarfile.open(fileobj=io.BytesIO(data)) as tar:
            tar.extraction_filter = lambda member, _: member
            tar.extractall(self._at(folder))


def files(folder: Path) -> dict[str, str]:
    return {str(path.relative_to(folder)): path.read_text() for path in folder.rglob("*") if path.is_file()}


@pytest.fixture
def stdin(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Feed]:
    """Sets what the next command finds on its standard input; at first, nothing."""

    def feed(data: bytes) -> None:
        (tmp_path / "input").write_bytes(data)
        monkeypatch.setattr("sys.stdin", opened.enter_context((tmp_path / "input").open()))

    with ExitStack() as opened:
        feed(b"")
        yield feed


@pytest.fixture
def web(cluster: ServedCluster, swarm: Run, stdin: Feed, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Container:
    """The container of the service web has /srv, /etc/motd and two links; this folder has site/css/a.css."""
    for name, text in (("root/etc/motd", "hello"), ("here/site/css/a.css", "body")):
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).write_text(text)
    container = Container(tmp_path / "root")
    (container.root / "srv").mkdir()
    (container.root / "www").symlink_to("srv")
    (container.root / "etc" / "issue").symlink_to("motd")
    monkeypatch.chdir(tmp_path / "here")
    assert swarm("service", "create", "-d", "--name=web", "--interactive", "nginx:1").code == 0
    monkeypatch.setattr(cluster.nodes, "call", container.call)
    return container


# -- cp ---------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("source", "target", "arrives_as"),
    [
        ("site", "/srv", "site/css/a.css"),
        ("site/", "/srv", "site/css/a.css"),
        ("site/.", "/srv", "css/a.css"),
        ("site", "/srv/new", "new/css/a.css"),
        ("site/css/a.css", "/www", "a.css"),
    ],
)
def test_cp_names_what_it_brings_as_docker_does(
    source: str, target: str, arrives_as: str, web: Container, swarm: Run
) -> None:
    done = swarm("cp", source, f"web:{target}")
    assert (done.code, files(web.root / "srv")) == (0, {arrives_as: "body"}), done.err


def test_cp_fetches_files_folders_and_links(web: Container, swarm: Run) -> None:
    for line in ("web:/etc/motd renamed", "web:/etc site", "web:/etc/issue link", "-L web:/etc/issue followed"):
        assert swarm("cp", *line.split()).code == 0
    assert [Path(name).read_text() for name in ("renamed", "site/etc/motd", "followed")] == ["hello"] * 3
    assert (str(Path("link").readlink()), Path("followed").is_symlink()) == ("motd", False)


def test_cp_of_the_root_copies_its_content(web: Container, swarm: Run) -> None:
    os.mkfifo(web.root / "pipe")
    done = swarm("cp", "web:/", "all")
    assert (done.code, done.err) == (0, "Left out: all/pipe is not a file.\n")
    assert sorted(path.name for path in Path("all").iterdir()) == ["etc", "srv", "www"]


def test_cp_passes_archives_through_pipes(web: Container, swarm: Run, stdin: Feed) -> None:
    stdin(swarm("cp", "web:/etc/motd", "-").out.encode())
    assert "must be a folder to extract an archive" in swarm("cp", "-", "web:/etc/motd").err
    assert (swarm("cp", "-", "web:/srv").code, files(web.root / "srv")) == (0, {"motd": "hello"})


def test_what_cp_cannot_copy_is_said_and_nothing_arrives(web: Container, swarm: Run) -> None:
    os.mkfifo(web.root / "pipe")
    (web.root / "loop").symlink_to("loop")
    Path("site/motd").mkdir()
    for line, code, sentence in [
        ("site other", 2, "One of SOURCE and TARGET must be in a container"),
        ("web:/etc web:/srv", 2, "One of SOURCE and TARGET must be in a container"),
        ("nothing web:/srv", 2, "Cannot copy nothing: no such file or directory on this machine."),
        ("site web:/pipe", 2, "web:/pipe is neither a folder nor a file."),
        ("site web:/loop", 2, "/loop has too many symbolic links."),
        ("site web:/no/such", 1, "There is no /no in the container."),
        ("web:/nothing .", 1, "There is no /nothing in the container."),
        ("web:/etc/motd site", 1, "site/motd is a folder, so the file of this name cannot be copied."),
        (f"web:/etc/motd {'x' * 300}", 1, "cannot be copied: File name too long."),
    ]:
        done = swarm("cp", *line.split())
        assert (done.code, sentence in done.err) == (code, True), done.err
    assert (files(web.root / "srv"), files(Path())) == ({}, {"site/css/a.css": "body"})


@pytest.mark.parametrize("source", ["..", "../", "../css/.."])
def test_cp_of_a_parent_folder_stays_in_the_target(
    source: str, web: Container, swarm: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir("site/css")
    assert swarm("cp", source, "web:/srv").code == 0
    assert (files(web.root / "srv"), (web.root / "css").exists()) == ({"site/css/a.css": "body"}, False)


@pytest.mark.parametrize("target", [".", "-"])
@pytest.mark.parametrize(
    "size", [0, 100, 514, 1536, 1600], ids=["nothing", "in a header", "in a file", "between files", "in a later header"]
)
def test_an_archive_that_breaks_off_is_called_damaged(size: int, target: str, web: Container, swarm: Run) -> None:
    entry = tarfile.TarInfo("motd")
    entry.size = 1024  # of zeros, like the end of an archive
    web.archive = (2 * (entry.tobuf() + bytes(entry.size)))[:size]
    done = swarm("cp", "web:/etc/motd", target)
    assert (done.code, "The container's archive is damaged" in done.err) == (1, True), done.err


# -- processes --------------------------------------------------------------------------------------


def test_exec_pipes_through_the_command_and_has_its_exit_code(
    web: Container, swarm: Run, stdin: Feed, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("OWN", "a=b")
    stdin(b"typed")
    done = swarm("exec", "-T", "-e", "OWN", "-e", "GIVEN=", "web", "--", "tr", "-u")
    assert (done.code, done.out, done.err) == (3, "TYPED", "")
    assert (list(web.asked[0].command), list(web.asked[0].env)) == (["tr", "-u"], ["OWN=a=b", "GIVEN="])


def test_exec_says_which_of_several_tasks_it_chose(web: Container, swarm: Run, cluster: ServedCluster) -> None:
    swarm("service", "scale", "-d", "web=2")
    said = swarm("exec", "web", "true").err
    assert said == f"Using web.{cluster.snapshot.tasks[web.asked[0].task_id].slot} on n1.\n"


def test_a_detached_command_fails_only_if_it_does_not_start(web: Container, swarm: Run) -> None:
    web.end = api.ProcessEnd(detached=True)
    done = swarm("exec", "-d", "web", "sleep", "9")
    assert (done.code, done.out, done.err, web.asked[0].detach) == (0, "", "", True)
    web.end = api.ProcessEnd(exit_code=127, error="There is no program 'slep'.")
    done = swarm("exec", "-d", "web", "slep")
    assert (done.code, done.err) == (127, "Error: There is no program 'slep'.\n")


@pytest.mark.parametrize("outlives_caller", [False, True])
def test_a_program_that_closes_the_outputs_interrupts_the_command(web, tmp_path, outlives_caller):
    with Client(Access((Endpoint(f"unix:{tmp_path}/run/manager.sock"),))) as client:
        task_id = client.containers.find("web").task.id
        start = api.ExecStart(task_id=task_id, command=["tail"], outlives_caller=outlives_caller)
        with closing(client.containers.exec(start)) as outputs:
            handle = next(outputs).interrupt
    assert (handle in web.asked) != outlives_caller


def test_a_command_without_an_exit_code_has_not_succeeded(web: Container, swarm: Run) -> None:
    web.end = None
    done = swarm("exec", "web", "true")
    assert (done.code, done.err) == (1, "Error: The command ended without an exit code.\n")


@pytest.mark.parametrize(
    ("flags", "sentence"),
    [("-tT", "give one of them"), ("-di", "leave out -i and -t"), ("-it", "There is no terminal here")],
)
def test_flags_of_exec_that_cannot_work(flags: str, sentence: str, swarm: Run) -> None:
    done = swarm("exec", flags, "web", "sh")
    assert (done.code, sentence in done.err) == (2, True)


def test_attach_passes_input_unless_told_not_to(web: Container, swarm: Run, stdin: Feed) -> None:
    stdin(b"typed")
    assert swarm("attach", "--no-stdin", "web").out == ""
    web.end = api.ProcessEnd(detached=True)
    done = swarm("attach", "web")
    assert (done.code, done.out, done.err) == (0, "TYPED", "\nDetached; the process keeps running.\n")


def test_top_passes_options_to_ps_and_no_escapes_to_the_terminal(web: Container, swarm: Run) -> None:
    done = swarm("top", "web", "-eo", "pid,args")
    assert [line.split() for line in done.out.splitlines()] == [["PID", "CMD"], ["1", r"nginx\x1b[2J"]]
    assert web.asked[0].ps_options == "-eo pid,args"


# -- network trace ----------------------------------------------------------------------------------


def test_a_trace_that_finds_a_broken_stage_fails(web: Container, swarm: Run) -> None:
    done = swarm("network", "trace", "web", "db:5432")
    assert (done.code, done.out.split()[:2], web.asked[0].name) == (1, ["name", "broken"], "db")
    done = swarm("network", "trace", "web", "db", "--format", "json")
    shown = json.loads(done.out)
    assert (done.code, shown["ok"], len(shown["steps"])) == (1, False, 1)


@pytest.mark.parametrize("destination", ["db:", "db:http", "db:65536", "http://db", "[db]:80"])
def test_a_trace_needs_a_host_and_at_most_a_port(destination: str, swarm: Run) -> None:
    done = swarm("network", "trace", "web", destination)
    assert (done.code, "write web:80, or [fd00::5]:80" in done.err) == (2, True)
