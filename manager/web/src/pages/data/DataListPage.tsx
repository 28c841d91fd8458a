import { Plus } from "lucide-preact";
import { may } from "@/api/overview";
import { nameColumn, nameOf, timeColumn, usedByColumn, useServicesOf } from "@/resources/objects";
import { isWithheld } from "@/resources/withheld";
import { Card, type Column, DialogButton, Empty, formatBytes, Loaded, Page, Table } from "@/ui";
import { CreateDialog } from "./dialogs";
import { CONFIGS, type DataKind, type DataObject, SECRETS, useDataObjects } from "./kinds";
import { purposeOf } from "./purpose";

/** Marks the parts of large mounted files, which are listed without their data. */
const PART_LABEL = "swarm.archive.part";

const SIZE: Column<DataObject> = {
  title: "Size",
  kind: "number",
  value: ({ spec }) => spec?.data.length ?? 0,
  cell: ({ spec }) =>
    PART_LABEL in (spec?.annotations?.labels ?? {}) ? (
      <span class="muted">part of mounted files</span>
    ) : isWithheld(spec?.data) ? (
      <span class="muted">withheld</span>
    ) : (
      formatBytes(spec?.data.length ?? 0)
    ),
};

export const SecretsPage = () => <DataListPage kind={SECRETS} />;
export const ConfigsPage = () => <DataListPage kind={CONFIGS} />;

function DataListPage({ kind }: { kind: DataKind }) {
  const reading = useDataObjects(kind);
  const plural = `${kind.noun}s`;
  const columns = [
    nameColumn(plural),
    usedByColumn(useServicesOf(kind.objectKind)),
    kind === CONFIGS && SIZE,
    timeColumn("Updated", "updatedAt"),
  ];
  const actions = may(kind.create) && (
    <DialogButton label={`New ${kind.noun}`} kind="primary" icon={Plus}>
      {(close) => <CreateDialog kind={kind} onClose={close} />}
    </DialogButton>
  );
  const empty = (
    <Empty title={`No ${plural}`}>
      A compose file gives them to its services under <code>{plural}:</code>
    </Empty>
  );
  return (
    <Page title={kind.title} summary={kind.summary} actions={actions}>
      <Loaded reading={reading}>
        {(objects) => (
          <Table<DataObject>
            filterable
            label={kind.title}
            rows={objects.filter((object) => !object.replacedBy && !purposeOf(object))}
            rowKey={({ id }) => id}
            columns={columns}
            empty={empty}
          />
        )}
      </Loaded>
      <KeptByCluster objects={reading.data} />
    </Page>
  );
}

function KeptByCluster({ objects = [] }: { objects?: DataObject[] }) {
  const rows = objects.filter((object) => !object.replacedBy && purposeOf(object));
  if (rows.length === 0) return null;
  const columns = [
    { title: "Name", value: nameOf },
    { title: "Holds", cell: purposeOf },
    timeColumn("Updated", "updatedAt"),
  ];
  return (
    <Card title="Kept by the cluster">
      <Table<DataObject> label="Kept by the cluster" rows={rows} rowKey={({ id }) => id} columns={columns} />
    </Card>
  );
}
