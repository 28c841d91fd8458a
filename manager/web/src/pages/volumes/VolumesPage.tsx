import { Control } from "@proto/control_pb";
import { ObjectKind, type Volume } from "@proto/objects_pb";
import { Plus } from "lucide-preact";
import { useQuery } from "@/api/hooks";
import { may } from "@/api/overview";
import { nameColumn, timeColumn, usedByColumn, useServicesOf } from "@/resources/objects";
import { type Column, counted, DialogButton, Empty, Loaded, Page, Table } from "@/ui";
import { CreateDialog } from "./dialogs";
import { Size, totalBytes, useSizes } from "./sizes";
import { CopyNode, nodeName, StateText, volumeState } from "./state";

const NAMED_NODES = 4;

export function VolumesPage() {
  const reading = useQuery(Control.method.listVolumes, {}, [ObjectKind.VOLUME]);
  const sizes = useSizes();
  const columns: Column<Volume>[] = [
    nameColumn("volumes"),
    {
      title: "State",
      value: (volume) => volumeState(volume)[1],
      cell: (volume) => <StateText state={volumeState(volume)} />,
    },
    { title: "Nodes", value: (volume) => volume.data.map(nodeName).join(" "), cell: nodesOf },
    usedByColumn(useServicesOf(ObjectKind.VOLUME)),
    {
      title: "Size",
      kind: "number",
      value: (volume) => totalBytes(sizes.of(volume)),
      cell: (volume) => <Size sizes={sizes.of(volume)} />,
    },
    timeColumn("Created", "createdAt"),
  ];
  const actions = (
    <>
      {Boolean(reading.data?.volumes.length) && sizes.button}
      {may(Control.method.createVolume) && (
        <DialogButton label="New volume" kind="primary" icon={Plus}>
          {(close) => <CreateDialog onClose={close} />}
        </DialogButton>
      )}
    </>
  );
  const empty = <Empty title="No volumes">A volume appears here when the first task mounts it.</Empty>;
  return (
    <Page title="Volumes" summary="Tasks run on the node that has their data." actions={actions}>
      <Loaded reading={reading}>
        {({ volumes }) => (
          <Table filterable label="Volumes" rows={volumes} rowKey={({ id }) => id} columns={columns} empty={empty} />
        )}
      </Loaded>
    </Page>
  );
}

function nodesOf({ data }: Volume) {
  if (data.length === 0) return <span class="muted">–</span>;
  if (data.length > NAMED_NODES) return counted(data.length, "node");
  return (
    <span class="row">
      {data.map((copy) => (
        <CopyNode key={copy.nodeId} copy={copy} />
      ))}
    </span>
  );
}
