import { create } from "@bufbuild/protobuf";
import { Control } from "@proto/control_pb";
import {
  ObjectKind,
  type Volume,
  type Volume_NodeData,
  Volume_NodeData_State,
  Volume_NodeDataSchema,
} from "@proto/objects_pb";
import { ArchiveRestore, ArrowRightLeft, Trash2 } from "lucide-preact";
import { useQuery } from "@/api/hooks";
import { may, nodes } from "@/api/overview";
import type { PageProps } from "@/app/routes";
import { commonFacts, nameOf, PendingPage, ServiceLinks, shownNameOf, useServicesOf } from "@/resources/objects";
import { Button, Card, type Column, DialogButton, Empty, ErrorNotice, Facts, Labels, Page, Table } from "@/ui";
import { restoreAddress } from "../backups/address";
import { Activity } from "./Activity";
import { DeleteDialog, MoveDialog } from "./dialogs";
import { Size, useSizes } from "./sizes";
import { CopyNode, copyState, isMoving, nodeName, ownerName, StateText, volumeState } from "./state";

const PARENTS: [string, string][] = [["Volumes", "/volumes"]];

export function VolumePage({ name }: PageProps) {
  const reading = useQuery(Control.method.getVolume, { id: name }, [ObjectKind.VOLUME]);
  const servicesOf = useServicesOf(ObjectKind.VOLUME);
  const volume = reading.data?.volume;
  if (!volume) return <PendingPage title={name} parents={PARENTS} reading={reading} />;
  const { anonymous, spec } = volume;
  const services = servicesOf(volume);
  const facts = {
    "Used by": <ServiceLinks names={services} />,
    "Made for": anonymous && `${anonymous.target} of ${anonymous.service}`,
    "Docker's name": volume.shownName && nameOf(volume),
    Driver: spec?.driver || "local",
    Options: Object.keys(spec?.driverOpts ?? {}).length > 0 && <Labels labels={spec?.driverOpts} />,
    ...commonFacts(volume),
  };
  return (
    <Page
      title={shownNameOf(volume)}
      parents={PARENTS}
      status={<StateText state={volumeState(volume)} />}
      actions={!isMoving(volume) && <Actions key={volume.id} volume={volume} services={services} />}
    >
      <ErrorNotice error={reading.error} />
      <Activity volume={volume} />
      <Copies key={volume.id} volume={volume} />
      <Card title="Details">
        <Facts facts={facts} />
      </Card>
    </Page>
  );
}

function Actions({ volume, services }: { volume: Volume; services?: string[] }) {
  return (
    <>
      {may({ name: "RestoreBackups" }, ownerName(volume)) && !volume.removal && (
        <Button icon={ArchiveRestore} href={restoreAddress({ volume: shownNameOf(volume) })}>
          Restore
        </Button>
      )}
      {may(Control.method.moveVolumes, ownerName(volume)) && !volume.removal && (
        <DialogButton label="Move" icon={ArrowRightLeft}>
          {(close) => <MoveDialog volume={volume} services={services} onClose={close} />}
        </DialogButton>
      )}
      {may(Control.method.deleteVolumes, ownerName(volume)) && (
        <DialogButton label="Delete" kind="danger" icon={Trash2}>
          {(close) => <DeleteDialog volume={volume} onClose={close} />}
        </DialogButton>
      )}
    </>
  );
}

function Copies({ volume }: { volume: Volume }) {
  const sizes = useSizes(volume);
  const copies = [...volume.data, ...givenUpCopies(volume)];
  const deletion: Column<Volume_NodeData> = {
    title: "Actions",
    kind: "actions",
    cell: (copy) => (
      <DialogButton small label="Delete this copy">
        {(close) => <DeleteDialog volume={volume} copy={copy} onClose={close} />}
      </DialogButton>
    ),
  };
  return (
    <Card title="Data" actions={copies.length > 0 && sizes.button}>
      {copies.length > 1 && <p class="muted">Each node has its own files. They are not copies of each other.</p>}
      <Table
        label="Data"
        rows={copies}
        rowKey={(copy) => copy.nodeId}
        empty={<Empty title="No node has data of this volume" />}
        columns={[
          { title: "Node", value: nodeName, cell: (copy) => <CopyNode copy={copy} /> },
          { title: "State", cell: (copy) => <StateText state={copyState(copy)} /> },
          { title: "Written by", cell: (copy) => copy.users.map(taskName).join(", ") || "–" },
          {
            title: "Size",
            kind: "number",
            cell: (copy) => <Size sizes={sizes.of(volume).filter((size) => size.nodeId === copy.nodeId)} />,
          },
          copies.length > 1 && may(Control.method.deleteVolumes, ownerName(volume)) && deletion,
        ]}
      />
    </Card>
  );
}

function givenUpCopies({ givenUpNodeIds, data }: Volume): Volume_NodeData[] {
  return givenUpNodeIds
    .filter((nodeId) => nodes.value.has(nodeId) && !data.some((copy) => copy.nodeId === nodeId))
    .map((nodeId) => create(Volume_NodeDataSchema, { nodeId, state: Volume_NodeData_State.OCCUPIED }));
}

/** Turn "db/1" into "db.1". The tasks of a global service have no slot. */
function taskName(user: string): string {
  const [service = "", slot] = user.split("/");
  return Number(slot) ? `${service}.${slot}` : service;
}
