"""The commands of backups, with this machine's shells in place of an image's."""

import asyncio
import io
import shutil
from subprocess import PIPE

import pytest
from swarm_api.containers_pb2 import ProcessOutput
from swarm_api.node_backups_pb2 import TaskCommand
from swarm_worker.rpc.commands import MAY_BE_CUT
from swarm_worker.rpc.task_commands import TaskCommands
from swarm_worker.tasks.runtime import RefusedError

from tests.programs import needs

pytestmark = needs("dash")


class Image(TaskCommands):
    """Runs commands with only these programs, and delivers their output in small parts."""

    def __init__(self, folder, **programs):
        self.path, self.end = str(folder), None
        for name, program in {"cat": "cat", "env": "env", "echo": "echo", **programs}.items():
            (folder / name).symlink_to(shutil.which(program))

    async def Exec(self, requests):  # noqa: N802 - an RPC
        command = (await anext(requests)).start.command
        try:
            process = await asyncio.create_subprocess_exec(
                *command, env={"PATH": self.path}, stdin=PIPE, stdout=PIPE, stderr=PIPE
            )
        except FileNotFoundError:
            yield ProcessOutput(end={"exit_code": 127})
            return

        async def feed():
            async for request in requests:
                process.stdin.write(request.input.stdin)
            process.stdin.close()

        feeding = asyncio.create_task(feed())
        try:
            while data := await process.stdout.read(7):
                yield ProcessOutput(stdout=data)
        finally:
            feeding.cancel()
            process.stdin.close()
            _, errors = await process.communicate()
        yield ProcessOutput(stderr=errors)
        yield ProcessOutput(end=self.end or {"exit_code": process.returncode})

    async def dump(self, *command):
        parts = []

        async def take(data):
            parts.append(data)

        warnings = await self._dump(TaskCommand(command=command), take)
        return b"".join(parts), warnings


@pytest.mark.parametrize("sh", ["dash", "bash"])
@pytest.mark.parametrize(
    "command",
    [
        ["sh", "-c", "cat /missing | cat"],
        ["sh", "-c", "# it's a pipe\necho 'a'|cat /missing|cat"],
        ["sh", "-c", 'rows="$(cat /missing | cat)" && echo "$rows"'],
        ["env", "A=b", "sh", "-ec", "cat /missing | cat; echo done"],
        ["bash", "--norc", "-c", 'cat "$1" | cat', "name", "/missing"],
    ],
)
async def test_a_pipe_fails_with_any_of_its_commands(tmp_path, sh, command):
    image = Image(tmp_path, sh=sh, bash="bash")
    with pytest.raises(RefusedError, match="exit code 1"):
        await image.dump(*command)
    with pytest.raises(RefusedError, match="exit code 1"):
        await image._run("The load", TaskCommand(command=command), stdin=io.BytesIO())


@pytest.mark.parametrize("sh", ["dash", "bash"])
async def test_a_pipe_that_fails_without_a_word_is_named_and_its_remedy_works(tmp_path, sh):
    image = Image(tmp_path, sh=sh, bash="bash", grep="grep")
    script = "echo head; echo '# no rows' | grep -v '^#' | cat"
    with pytest.raises(RefusedError, match=r"A pipe fails .* begin with 'set \+o pipefail;'"):
        await image.dump("sh", "-c", script)
    with pytest.raises(RefusedError, match="A pipe fails"):
        await image._run("The hook", TaskCommand(command=["sh", "-c", script]))
    assert await image.dump("sh", "-c", f"set +o pipefail; {script}") == (b"head\n", [])


@pytest.mark.parametrize("script", ["exit 1", "set +o pipefail; echo | cat; exit 1", "cat /missing | cat"])
async def test_no_other_failure_advises_to_ignore_its_pipe(tmp_path, script):
    with pytest.raises(RefusedError) as refusal:
        await Image(tmp_path, sh="bash").dump("sh", "-c", script)
    assert "+o pipefail" not in str(refusal.value)


async def test_a_script_prints_the_same_when_bash_stands_in_for_dash(tmp_path):
    image = Image(tmp_path, sh="dash", bash="bash")
    assert await image.dump("sh", "-c", r"cat; echo -n 'a\tb' {1,2} | cat") == (b"a\tb {1,2}", [])


async def test_no_failure_in_a_pipe_passes_without_a_warning(tmp_path):
    image = Image(tmp_path, sh="dash")
    assert await image.dump("sh", "-c", "echo 'a|b' || echo c") == (b"a|b\n", [])
    assert "a second shell" in (await image.dump("sh", "-c", "env sh -c 'cat /missing | cat'"))[1][0]
    try:
        said = str(await image.dump("sh", "-c", "cat /missing | cat"))
    except RefusedError as error:  # dash has pipefail since Debian 13
        said = str(error)
    assert "lacks pipefail" in said or "exit code 1" in said


async def test_without_a_shell_a_dump_works_unless_it_may_be_cut(tmp_path):
    image = Image(tmp_path)
    assert await image.dump("echo", "a | b") == (b"a | b\n", [])
    image.end = MAY_BE_CUT
    with pytest.raises(RefusedError, match="may have dropped"):
        await image.dump("echo", "rows")


async def test_a_dump_that_goes_on_in_the_background_fails(tmp_path):
    script = "(while kill -0 $PPID; do sleep 0.01; done; echo late) & echo early"
    with pytest.raises(RefusedError, match="still wrote"):
        await Image(tmp_path, sh="dash", sleep="sleep").dump("sh", "-c", script)


async def test_the_warning_of_a_recipe_is_passed_on(tmp_path):
    image = Image(tmp_path, sh="dash")
    command = ["sh", "-c", "echo rows; echo noise >&2; echo 'raftswarm-warning: A part.' >&2"]
    assert await image.dump(*command) == (b"rows\n", ["A part."])
    assert await image._run("The load", TaskCommand(command=command)) == ["A part."]


async def test_a_failure_does_not_quote_the_arguments_of_a_missing_program(tmp_path):
    with pytest.raises(RefusedError, match=r"mysqldump \(withheld\): not found"):
        await Image(tmp_path, sh="dash").dump("mysqldump -phunter2 shop")
