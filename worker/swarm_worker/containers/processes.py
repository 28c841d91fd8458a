"""The processes in a container."""

from swarm_api.containers_pb2 import ListProcessesRequest, ListProcessesResponse

from swarm_worker.containers.base import ContainerRpcs


class ProcessRpcs(ContainerRpcs):
    """ListProcesses."""

    async def ListProcesses(self, request: ListProcessesRequest) -> ListProcessesResponse:
        """What `ps` prints for the container."""
        container = self._container(request.task_id)
        found = await self._engine.get(f"/containers/{container.id}/top", ps_args=request.ps_options or "-efww")
        lines = [ListProcessesResponse.Process(values=values) for values in found["Processes"] or ()]
        return ListProcessesResponse(titles=found["Titles"], processes=lines)
