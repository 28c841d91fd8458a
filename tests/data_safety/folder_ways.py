"""The ways in which one replica gets a folder of its node, and what may happen to it then."""

import tempfile
from pathlib import Path

from swarm_api.compose.convert import convert
from swarm_api.compose.load import load
from swarm_api.control_pb2 import CreateServiceRequest, RemoveRequest, RemoveStackRequest, UpdateServiceRequest
from swarm_api.syntax.mounts import parse_mount

from tests.data_safety.container_run import binding
from tests.data_safety.run import parse

PATH = "/srv/db1"
LONG = "type: bind, source: 'SOURCE', target: /d"


def take(run, steps):
    for step in parse(steps):
        run.take(step)


def deploy(run, mounts, stack="shop", image="app"):
    """Deploy a service for each name in `mounts`."""
    services = (
        f"{name}: {{image: {image}, network_mode: none, labels: {{role: {name}}}, volumes: [{mount}]}}"
        for name, mount in mounts.items()
    )
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder, "compose.yaml")
        file.write_text(f"services: {{{', '.join(services)}}}")
        request = convert(load([str(file)], name=stack), stack, prune=True).request
    request.allow_mount_changes = False
    reply = run.request(request)
    run.world.settle()
    return reply


class Stack:
    def __init__(self, mount):
        self.mount = mount

    def bring(self, run, source, name="db", image="app"):
        return deploy(run, {name: self.mount.replace("SOURCE", source)}, image=image)

    def remove(self, run):
        run.request(RemoveStackRequest(id="shop"))


class Service:
    def __init__(self, options=""):
        self.options = options

    def bring(self, run, source, name="db", image="app"):
        spec = binding(name)
        spec.replicated.replicas = 1
        spec.task.container.image = image
        spec.task.container.mounts.append(parse_mount(f"type=bind,src={source},dst=/d{self.options}"))
        if name != "db":
            self.remove(run)
            run.world.settle()
        is_update = any(service.spec.annotations.name == name for service in run.world.snapshot.services.values())
        run.request(UpdateServiceRequest(id=name, spec=spec) if is_update else CreateServiceRequest(spec=spec))

    def remove(self, run):
        run.request(RemoveRequest(id="db"), "RemoveService")


class Container:
    def bring(self, run, source, name="db", image="app"):
        if name != "db":
            self.remove(run)
        run.compose_up(name, source)

    def remove(self, run):
        run.compose_down("db")


WAYS = {
    "short form": Stack("'SOURCE:/d'"),
    "long form": Stack(f"{{{LONG}}}"),
    "with backups": Stack(f"{{{LONG}, x-backup: true}}"),
    "--mount": Service(),
    "--mount that creates": Service(",bind-create-src=true"),
    "container": Container(),
}


def make_everywhere(run, path=PATH):
    for host in run.world.hosts.values():
        host.make(path)


def hosts_of(run, service="db"):
    """Name the machines on which the service runs."""
    running = ((host.name, one.task) for host in run.world.hosts.values() if not host.is_cut for one in host.running())
    return [name for name, task in running if task.service_annotations.name.endswith(service)]
