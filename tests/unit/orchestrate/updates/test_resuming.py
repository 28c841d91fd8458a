"""Only a deploy or a resume tries a crashed release again."""

import pytest
from swarm_api.containers_pb2 import RunStart
from swarm_api.control_pb2 import CreateServiceRequest, UpdateServiceRequest
from swarm_api.types_pb2 import TASK_STATE_COMPLETE
from swarm_manager.control.one_off_specs import one_off_spec


@pytest.mark.parametrize("way_on", ["up", "resume"])
def test_a_crashed_release_waits_after_its_migration(stack, way_on):
    files = [{"web": {"image": image, "ports": ["8080:80"]}} for image in ("old:80", "crashes:80")]
    for file in files:
        stack.up(file)
    stack.worker.broken_images.clear()
    stack.request(CreateServiceRequest(spec=one_off_spec(stack.service("s_web").spec, RunStart(command=["migrate"]))))
    stack.run(1)
    stack.end_task(*stack.tasks_with("crashes:80"), TASK_STATE_COMPLETE)
    stack.settle()
    assert stack.at_port(8080) == {"old"}

    if way_on == "up":
        stack.up(files[-1])
    else:
        stack.request(UpdateServiceRequest(id="s_web", command=UpdateServiceRequest.COMMAND_RESUME))
        stack.settle()
    assert stack.at_port(8080) == {"crashes"}
