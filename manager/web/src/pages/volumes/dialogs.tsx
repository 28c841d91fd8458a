/** Create, move and delete a volume. */
import { Control } from "@proto/control_pb";
import { ObjectKind, type Volume, type Volume_NodeData } from "@proto/objects_pb";
import { useState } from "preact/hooks";
import { call } from "@/api/calls";
import { useQuery } from "@/api/hooks";
import { nodes } from "@/api/overview";
import { navigate, path } from "@/app/router";
import { ServiceLinks, shownNameOf, useServicesOf } from "@/resources/objects";
import { ActionDialog, byName, Checkbox, Loaded, Notice, Select, TextField, toast } from "@/ui";
import { copyState, nodeName } from "./state";

interface VolumeDialogProps {
  volume: Volume;
  onClose: () => void;
}

export function CreateDialog({ onClose }: { onClose: () => void }) {
  const [name, setName] = useState("");
  async function create(): Promise<void> {
    await call(Control.method.createVolume, { spec: { annotations: { name: name.trim() } } });
    navigate(path("volumes", name.trim()));
  }
  return (
    <ActionDialog title="New volume" action="Create volume" onSubmit={create} onClose={onClose}>
      <TextField
        required
        label="Name"
        hint="Its data will be on the node of the first task that mounts it."
        value={name}
        onChange={setName}
      />
    </ActionDialog>
  );
}

export function MoveDialog({ volume, services = [], onClose }: VolumeDialogProps & { services?: string[] }) {
  const [source, setSource] = useState(volume.data[0]?.nodeId ?? "");
  const [target, setTarget] = useState("");
  const [chosen, setChosen] = useState<Record<string, boolean>>({});
  const neighbours = useNeighbours(volume, source);
  const volumes = [volume, ...neighbours.filter(({ id }) => chosen[id])].map(({ id }) => id);
  const sources = volume.data.map((copy) => [copy.nodeId, `${nodeName(copy)} (${copyState(copy)[1]})`] as const);
  const targets = byName(nodes.value.values())
    .filter((node) => node.id !== source)
    .map((node) => [node.id, `${node.name} (${node.judgement?.state})`] as const);
  const move = () => call(Control.method.moveVolumes, { volumes, source, target });
  return (
    <ActionDialog
      title={`Move ${shownNameOf(volume)}`}
      action="Move volume"
      disabled={!target || target === source}
      onSubmit={move}
      onClose={onClose}
    >
      <p>{explanation(volume.data.find((copy) => copy.nodeId === source))}</p>
      {source && <Select label="From node" value={source} onChange={setSource} options={sources} />}
      <Select label="To node" value={target} onChange={setTarget} options={[["", "Choose a node"], ...targets]} />
      {neighbours.map((other) => (
        <Checkbox
          key={other.id}
          label={`Also move ${shownNameOf(other)}`}
          hint="The same service mounts it, and a task needs all its volumes on one node."
          value={chosen[other.id] ?? false}
          onChange={(isChosen) => setChosen({ ...chosen, [other.id]: isChosen })}
        />
      ))}
      {source && services.length > 0 && (
        <Notice tone="warning" title="Tasks of these services stop during the move">
          <ServiceLinks names={services} />
        </Notice>
      )}
    </ActionDialog>
  );
}

function explanation(source?: Volume_NodeData): string {
  if (!source) return "The volume has no data yet. Its tasks will run on the node that you choose.";
  if (copyState(source)[0] === "error") {
    return "These files cannot be read now. If they are lost, nothing is copied: the files that the other node already has under this name take their place.";
  }
  return "The files are copied and verified, and then deleted on the old node. If the move fails, they stay where they are.";
}

/** Return the other volumes on a node that share a service with this one. */
function useNeighbours(volume: Volume, nodeId: string): Volume[] {
  const { data } = useQuery(Control.method.listVolumes, {}, [ObjectKind.VOLUME]);
  const servicesOf = useServicesOf(ObjectKind.VOLUME);
  return (data?.volumes ?? [])
    .filter((other) => other.id !== volume.id && other.data.some((copy) => copy.nodeId === nodeId))
    .filter((other) => servicesOf(other)?.some((service) => servicesOf(volume)?.includes(service)));
}

/** Deletes a volume, or only one `copy` of it, after the manager has said what that does. */
export function DeleteDialog({ volume, copy, onClose }: VolumeDialogProps & { copy?: Volume_NodeData }) {
  const [force, setForce] = useState(false);
  const method = Control.method.deleteVolumes;
  const request = { volumes: [volume.id], node: copy?.nodeId, force };
  const preview = useQuery(method, { ...request, dryRun: true }, [
    ObjectKind.VOLUME,
    ObjectKind.NODE,
    ObjectKind.SERVICE,
    ObjectKind.TASK,
  ]);
  const isPossible = preview.data !== undefined && !preview.error;
  const what = copy ? `${shownNameOf(volume)} on ${nodeName(copy)}` : shownNameOf(volume);
  async function remove(): Promise<void> {
    await call(method, request);
    toast(`Deleting ${what}.`);
    if (!copy) navigate("/volumes", { replace: true });
  }
  return (
    <ActionDialog
      danger
      title={`Delete ${what}`}
      action={copy ? "Delete copy" : "Delete volume"}
      disabled={!isPossible}
      confirmByTyping={isPossible ? shownNameOf(volume) : undefined}
      onSubmit={remove}
      onClose={onClose}
    >
      <Loaded reading={preview}>
        {({ effects: [first, ...others], warnings }) => (
          <Notice tone="warning" title={first}>
            {[...others, ...warnings].join(" ")}
          </Notice>
        )}
      </Loaded>
      {(force || volume.removal || preview.error?.detail?.remedy?.field === "force") && (
        <Checkbox
          label="Force the removal"
          hint="Files on a node that is down stay on its disk, and no task gets them again."
          value={force}
          onChange={setForce}
        />
      )}
    </ActionDialog>
  );
}
