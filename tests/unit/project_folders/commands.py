"""`swarm-cli run` in a `World`. The command is a change of files; the rest is the code of client, manager and node."""

import os
import shlex
import sys
from contextlib import chdir
from unittest.mock import patch

from swarm_api.containers_pb2 import AttachRequest, ProcessEnd, ProcessOutput
from swarm_api.objects_pb2 import NodeDescription
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_READY, TASK_STATE_STARTING
from swarm_manager.errors import UnavailableError
from swarm_worker.rpc.returned_files import ReturnedMount, note_files, written_files
from swarm_worker.tasks.project_folders import fill_folders, with_folder_volumes
from swarm_worker.volumes.sent_list import FolderVolume

from tests.unit.project_folders.world import change


class Commands:
    """Stands between the manager and the nodes, and answers `Attach`."""

    def __init__(self, world, swarm):
        self.sent_bytes = 0  #: by the node, for the last command
        self.breaks_after = None  #: so many messages
        self._world, self._swarm = world, swarm
        self._other_calls = world.cluster.nodes.call
        world.cluster.nodes.call = self._call
        for worker in world.workers.values():
            worker._next = _waiting_for_user(worker._next)

    def run(self, checkout, writes, *words, exit_code=0, target="/backups"):
        """`writes` are the files for `change` at the target, or a function of that folder."""
        self._writes, self._exit_code, self._target = writes, exit_code, target
        result = self.cli(checkout, "-p", "shop", "compose", "run", "--rm", *(words or ["tool"]))
        self._world.cluster.run(120)
        return result

    def cli(self, checkout, *words):
        with chdir(checkout.folder), open(os.devnull) as nothing, patch.object(sys, "stdin", nothing):
            return self._swarm(*words)

    def advised_volume(self, text):
        """Return the folder of the volume that a message's `volume backup` names."""
        name = shlex.split(text[text.index("swarm-cli volume backup") :].partition("'")[0])[3]
        (copy,) = self._world.client.volumes.get(name).data
        return self._world.workers[copy.node_id].folder(name)

    async def _call(self, node_id, method, requests, over=None):
        if method != "Attach":
            async for answer in self._other_calls(node_id, method, requests, over):
                yield answer
            return
        start = AttachRequest.FromString(await anext(requests)).start
        self.sent_bytes, count = 0, 0
        async for output in self._attach(self._world.workers[node_id], start):
            if count == self.breaks_after:
                raise UnavailableError("The connection to the node was lost.")
            self.sent_bytes, count = self.sent_bytes + output.ByteSize(), count + 1
            yield output.SerializeToString()

    async def _attach(self, worker, start):
        task = worker.assignments[f"task/{start.task_id}"].task
        fill_folders(task, NodeDescription(), worker._content, lambda name: str(worker.folder(name)))
        mounts = {one.target: one for one in with_folder_volumes(task, NodeDescription()).spec.container.mounts}
        folders = worker.folders(task)
        asked = (mounts[target] for target in start.returned_targets)
        returned = [ReturnedMount(one, one.source, folders[one.target], mounts) for one in asked]
        note_files(returned)
        if callable(self._writes):
            self._writes(folders[self._target])
        else:
            change(folders[self._target], self._writes)
        news = worker.end(task.id, TASK_STATE_COMPLETE)
        written = (target for target, path in folders.items() if FolderVolume(target, path).is_written())
        news.status.container.written_binds.extend(written)
        self._world.cluster.core._report(worker.node_id, [news])
        if start.detach:
            yield ProcessOutput(end=ProcessEnd(detached=True, task_id=task.id))
            return
        yield ProcessOutput(started=True)
        yield ProcessOutput(end=ProcessEnd(exit_code=self._exit_code, files_follow=bool(returned)))
        async for output in written_files(returned):
            yield output


def _waiting_for_user(next_state):
    def waiting(task, state):
        following = next_state(task, state)
        return TASK_STATE_READY if task.spec.one_off and following == TASK_STATE_STARTING else following

    return waiting
