"""Docker's engine as `tasks.runtime.Runtime`: the container calls."""

import contextlib
import re
from collections.abc import Callable, Generator, Iterator, Sequence
from dataclasses import replace

from swarm_api import naming
from swarm_api.objects_pb2 import NodeDescription, Task
from swarm_api.spec.host_paths import folder_of, forbidden_source
from swarm_api.spec.written_data import written_data
from swarm_api.specs_pb2 import Hook
from swarm_api.states import is_standalone
from swarm_api.types_pb2 import Mount, RegistrySource

from swarm_worker.core.events import Container, Phase
from swarm_worker.core.kept_logs import KeptLog
from swarm_worker.core.runs import EndedRun
from swarm_worker.engine import ended_logs, handover, in_place, parse, registry, spec
from swarm_worker.engine.anonymous_volumes import split_by_data
from swarm_worker.engine.api import LONG_TIMEOUT_S, SHORT_TIMEOUT_S, DockerApi
from swarm_worker.engine.dns_port import around_resolvers
from swarm_worker.engine.early_checks import with_early_checks
from swarm_worker.engine.first_network import despite_lost_first_network
from swarm_worker.engine.folder_volumes import giving_owners
from swarm_worker.engine.images import DockerImages, id_start
from swarm_worker.engine.log_settings import EngineLogSettings
from swarm_worker.engine.mac_addresses import correct_mac_addresses, correcting_early
from swarm_worker.engine.mount_points import make_mount_points
from swarm_worker.engine.networks import DockerNetworks
from swarm_worker.engine.node_description import describe
from swarm_worker.engine.removal import remove_container
from swarm_worker.engine.run_files import RunFiles
from swarm_worker.engine.watch import PING_TIMEOUT_S, EngineWatch, with_last_output
from swarm_worker.net.kernel.host import LastingPorts
from swarm_worker.net.kernel.local_node import dropped_capabilities
from swarm_worker.net.plan import mac_of
from swarm_worker.tasks.binds import refuse_detour
from swarm_worker.tasks.runtime import (
    CreateOrder,
    NotFoundError,
    RefusedError,
    RuntimeEvent,
    UnavailableError,
    UnusableError,
)


class DockerRuntime:
    """The containers of one node on one Docker engine. Its methods block and may be called from any thread."""

    def __init__(
        self,
        api: DockerApi,
        networks: DockerNetworks,
        node_id: str,
        run_files: RunFiles,
        ping_timeout_s: int = PING_TIMEOUT_S,
    ) -> None:
        """`ping_timeout_s`: see `EngineWatch`."""
        self._api = api
        self._ping_timeout_s = ping_timeout_s
        self._networks = networks
        self._node_id = node_id
        self._run_files = run_files
        self._log_settings = EngineLogSettings(api, node_id)
        self._program_ports = LastingPorts()
        self._watch: EngineWatch | None = None

    def watch(self, listener: Callable[[RuntimeEvent], None]) -> None:
        """See `Runtime.watch`."""
        self._watch = EngineWatch(self._api, self._node_id, self._run_files, listener, self._ping_timeout_s)
        self._watch.start()

    def resync(self) -> None:
        """See `Runtime.resync`."""
        if self._watch:
            self._watch.resync()

    def close(self) -> None:
        """See `Runtime.close`."""
        if self._watch:
            self._watch.close()

    def describe(self) -> NodeDescription:
        """See `Runtime.describe`."""
        return describe(self._api, self._program_ports, self._ping_timeout_s)

    def create(self, order: CreateOrder) -> Container:
        """See `Runtime.create`."""
        with giving_owners(self._api, order.task.spec.container):
            return self._create_for(order)

    def _create_for(self, order: CreateOrder) -> Container:
        name = naming.container_name(order.task)
        body = self._body(order)
        try:
            container_id = self._create(name, body)
        except RefusedError:
            found = self._existing(name, order.task.id)
            if found is None:
                raise
            if found.phase is not Phase.CREATED:
                return found
            self.remove(found.id)  # it may not be in all of its networks yet
            container_id = self._create(name, body)
        try:
            make_mount_points(self._api, order.task.spec.container.mounts)
        except RefusedError:
            self.remove(container_id)
            raise
        if spec.connects_later(self._api.version):
            self._connect(order, container_id)
        name, writes = naming.stable_task_name(order.task), written_data(order.task.spec)
        return Container(container_id, order.task.id, Phase.CREATED, task_name=name, writes=writes)

    def take_over(self, order: CreateOrder, container_id: str) -> Container:
        """See `Runtime.take_over`."""
        with self._api.call(LONG_TIMEOUT_S) as client:
            inspected = client.inspect_container(container_id)
        names = self._docker_names(order)
        # The files of the node are no reason to give a container up.
        wanted = self._task_body(replace(order, files=()))
        if obstacle := handover.obstacle(inspected, wanted):
            raise UnusableError(obstacle)
        if inspected["State"]["Running"]:
            raise UnavailableError("The container that it takes over still runs.")
        with _retried_without_network():
            in_place.update_networks(self._api, inspected, order, names)
        in_place.update_limits(self._api, inspected, wanted["HostConfig"])
        name = naming.container_name(order.task)
        handover.pass_on(self._api, self._run_files, inspected, name)
        return self._parse(inspected | {"Name": name})

    def ended_runs(self, container_id: str) -> Sequence[EndedRun]:
        """See `Runtime.ended_runs`."""
        return self._run_files.of(container_id)

    def _parse(self, inspected: spec.Json) -> Container:
        return parse.container(inspected, self._run_files.of(inspected["Id"]))

    def volume_folder(self, name: str) -> str:
        """See `Runtime.volume_folder`."""
        with self._api.call(SHORT_TIMEOUT_S) as client:
            volume = client.inspect_volume(name)
        return str(volume["Mountpoint"])

    def lasting_folder(self, name: str) -> str:
        """See `Runtime.lasting_folder`."""
        with contextlib.suppress(NotFoundError), self._api.call(SHORT_TIMEOUT_S) as client:
            volume = client.inspect_volume(name)
            if volume["Driver"] == "local":
                options = volume.get("Options")
                mount = Mount(type=Mount.TYPE_VOLUME, source=name, volume_driver_opts=options)
                return folder_of(mount) if options else str(volume["Mountpoint"])
        return ""

    def has_image(self, image: str) -> bool:
        """See `Runtime.has_image`."""
        return DockerImages(self._api).inspect(image) is not None

    def resolve(self, image: str, sources: Sequence[RegistrySource]) -> str:
        """See `Runtime.resolve`."""
        return registry.resolve(self._api, image, sources)

    def pull(self, image: str, sources: Sequence[RegistrySource], progress: Callable[[str], object]) -> None:
        """See `Runtime.pull`."""
        registry.pull(self._api, image, sources, progress)

    def start(self, container_id: str) -> Container:
        """See `Runtime.start`."""
        with _retried_without_network(), self._api.call(LONG_TIMEOUT_S) as client:
            with correcting_early(self._api, client.inspect_container(container_id), self._networks.is_ours):
                despite_lost_first_network(client, container_id, lambda: client.start(container_id))
            inspected = client.inspect_container(container_id)
        self._check_mac_addresses(inspected)
        container = self._parse(inspected)
        if self._watch:
            self._watch.processes.add(container)
            container = self._watch.observe(container, inspected)
        return with_last_output(self._api, container)

    def inspect(self, container_id: str) -> Container:
        """See `Runtime.inspect`."""
        with self._api.call(LONG_TIMEOUT_S) as client:
            inspected = client.inspect_container(container_id)
        container = self._parse(inspected)
        return self._watch.volumes.add(container, inspected) if self._watch else container

    def reconfigure(self, order: CreateOrder, container_id: str, *, is_attached: bool = False) -> Container:
        """See `Runtime.reconfigure`."""
        names = self._docker_names(order)
        with self._api.call(LONG_TIMEOUT_S) as client:
            inspected = client.inspect_container(container_id)
            container = parse.container(inspected)
            is_new = container.phase is Phase.CREATED and any(in_place.network_changes(inspected, order, names))
            is_untouched = is_new and not client.diff(container_id) and not split_by_data(inspected)[0]
        if is_untouched and not is_attached:  # only a new container gets the nodes' resolvers
            self.remove(container_id)
            return self.create(order)
        with _retried_without_network():
            in_place.update_networks(self._api, inspected, order, names)
        with self._api.call(LONG_TIMEOUT_S) as client:
            connected = client.inspect_container(container_id)
        correct_mac_addresses(connected, self._networks.is_ours)
        in_place.update_limits(self._api, inspected, spec.create_body(order, names, self._api.version)["HostConfig"])
        return container

    def start_hook(self, container_id: str, hook: Hook) -> str:
        """See `Runtime.start_hook`."""
        with self._api.call(LONG_TIMEOUT_S) as client:
            made = client.exec_create(
                container_id,
                list(hook.command),
                stdout=False,
                stderr=False,
                privileged=hook.privileged,
                user=hook.user,
                environment=list(hook.env),
                workdir=hook.dir or None,
            )
            client.exec_start(made["Id"], detach=True)
        return str(made["Id"])

    def hook_exit_code(self, run_id: str) -> int | None:
        """See `Runtime.hook_exit_code`."""
        with self._api.call(LONG_TIMEOUT_S) as client:
            code: int | None = client.exec_inspect(run_id)["ExitCode"]
        return code

    def signal(self, container_id: str, signal: str) -> None:
        """See `Runtime.signal`."""
        with self._api.call(SHORT_TIMEOUT_S) as client:
            client.kill(container_id, signal or "SIGTERM")

    def describe_log(self, container_id: str, task_id: str = "") -> KeptLog | None:
        """See `Runtime.describe_log`."""
        return ended_logs.describe(self._api, self._run_files, container_id, task_id)

    def read_log(self, log: KeptLog, entries: int) -> Generator[list[bytes], None, None]:
        """See `Runtime.read_log`."""
        return ended_logs.read(self._api, self._run_files, log, entries)

    def remove(self, container_id: str) -> None:
        """See `Runtime.remove`."""
        remove_container(self._api, container_id, force=True)

    def _task_body(self, order: CreateOrder) -> spec.Json:
        """Return the request for the task's container, without what depends on its image."""
        with self._api.call(SHORT_TIMEOUT_S):  # agrees on the API version, which the body depends on
            version = self._api.version
        unsupported = spec.unsupported_feature(order.task.spec.container, version)
        if unsupported:
            raise RefusedError(unsupported)
        self._refuse_detours(order.task)
        body = spec.create_body(order, self._docker_names(order), version, self._partner(order.task))
        body["HostConfig"]["PortBindings"] = around_resolvers(body["HostConfig"]["PortBindings"])
        if dropped := dropped_capabilities(list(order.task.spec.container.cap_drop)):
            body["HostConfig"]["CapDrop"] = dropped
        return body

    def _body(self, order: CreateOrder) -> spec.Json:
        body = self._task_body(order)
        container = order.task.spec.container
        if id_start(body["Image"]) and (image := DockerImages(self._api).inspect(body["Image"])):
            body["Image"] = image.engine_id  # the containerd store has ids of its own
        body["HostConfig"]["LogConfig"] = self._log_settings.bounded_config(body)
        # The engine drops the image's command only for an entrypoint.
        if container.clear_args and "Entrypoint" not in body:
            with self._api.call(SHORT_TIMEOUT_S) as client:
                body["Entrypoint"] = client.inspect_image(body["Image"])["Config"].get("Entrypoint")
        with contextlib.suppress(NotFoundError, RefusedError), self._api.call(SHORT_TIMEOUT_S) as client:
            image_config = client.inspect_image(body["Image"]).get("Config") or {}  # creating reports a bad image
            body = with_early_checks(body, order.task, image_config, self._api.version)
        return body

    def _partner(self, task: Task) -> str:
        """The container whose network the task shares; UnavailableError if it has ended: the managers replace both."""
        if not task.shares_network_of:
            return ""
        with self._api.call(SHORT_TIMEOUT_S) as client:
            listed = client.containers(all=is_standalone(task), filters={"label": naming.TASK_ID_LABEL})
        found = [summary for summary in listed if parse.listed_task(summary) == task.shares_network_of]
        if not found:
            raise UnavailableError("The container whose network it shares is not running.")
        return str(found[0]["Id"])

    def _refuse_detours(self, task: Task) -> None:
        """Refuse a volume that exists already, and is a folder of the node that the service may not mount."""
        for mount in task.spec.container.mounts:
            if mount.type != Mount.TYPE_VOLUME or not mount.source:
                continue
            with contextlib.suppress(NotFoundError), self._api.call(SHORT_TIMEOUT_S) as client:
                options = client.inspect_volume(mount.source).get("Options") or {}
                there = Mount(type=mount.type, source=mount.source, volume_driver_opts=options)
                if task.restricted and folder_of(there):  # the engine would follow the links of its path
                    raise RefusedError(
                        f"the volume {mount.source} is the folder {folder_of(there)} on this node, which the policy "
                        "restricted allows only to a service that names it: mount the folder instead"
                    )
                if task.restricted and (disk := forbidden_source(there)):
                    raise RefusedError(f"this node has the volume {disk}, which the policy restricted does not allow")
                if folder_of(there):
                    refuse_detour(mount, there, task.bind_roots)

    def _check_mac_addresses(self, inspected: spec.Json) -> None:
        """Refuse a container that other nodes cannot reach: they compute its MAC addresses, and do not ask for them."""
        if parse.may_have_rejoined(inspected):
            try:
                correct_mac_addresses(inspected, self._networks.is_ours)
            except RefusedError:
                self.signal(inspected["Id"], "SIGKILL")  # it is not removed: its files are its user's
                raise
            return
        for name, joined in parse.endpoints(inspected).items():
            expected = mac_of(joined["IPAddress"])
            if self._networks.is_ours(name) and joined["MacAddress"] != expected:
                self.remove(inspected["Id"])
                raise RefusedError(
                    f"Docker gave the container the MAC address {joined['MacAddress']} in the network {name}, and not "
                    f"{expected} as asked: other nodes could not reach it; use a version of Docker that was tested "
                    "(docs/start/limits.md)."
                )

    def _docker_names(self, order: CreateOrder) -> dict[str, str]:
        wanted = [attachment.network_id for attachment in order.task.networks]
        return self._networks.docker_names(wanted) if wanted else {}

    def _create(self, name: str, body: spec.Json) -> str:
        with self._api.call(LONG_TIMEOUT_S) as client:
            made = client.create_container_from_config(body, name)
            return str(made["Id"])

    def _existing(self, name: str, task_id: str) -> Container | None:
        """The container of that name if it belongs to this task: from an earlier attempt whose answer was lost."""
        try:
            with self._api.call(SHORT_TIMEOUT_S) as client:
                found = parse.container(client.inspect_container(name))
        except NotFoundError:
            return None
        return found if found.task_id == task_id and not found.first_task_id else None

    def _connect(self, order: CreateOrder, container_id: str) -> None:
        """Connect the networks after the first; a container that one of them refuses is removed."""
        names = self._docker_names(order)
        try:
            for index, attachment in enumerate(order.task.networks[1:], start=1):
                settings = spec.endpoint(order, index, self._api.version)
                with _retried_without_network(), self._api.call(LONG_TIMEOUT_S) as client:
                    client.connect_container_to_network(
                        container_id,
                        names[attachment.network_id],
                        ipv4_address=attachment.address or None,
                        ipv6_address=attachment.ipv6_address or None,
                        mac_address=settings.get("MacAddress"),
                    )
        except RefusedError:
            self.remove(container_id)
            raise


@contextlib.contextmanager
def _retried_without_network() -> Iterator[None]:
    """Ask for another attempt when a network is missing: it is being replaced, which is not the task's failure.

    The same goes for the container whose network it shares.
    """
    try:
        yield
    except (NotFoundError, RefusedError) as error:
        if re.search(r"network \S+ not found|cannot join network (namespace )?of a non running container", str(error)):
            raise UnavailableError(str(error)) from error
        raise
