import { Download, Pencil } from "lucide-preact";
import { may } from "@/api/overview";
import { path } from "@/app/router";
import type { PageProps } from "@/app/routes";
import {
  commonFacts,
  nameColumn,
  nameOf,
  PendingPage,
  ServiceLinks,
  type ServicesOf,
  timeColumn,
  usedByColumn,
  useServicesOf,
} from "@/resources/objects";
import { RemoveButton } from "@/resources/RemoveButton";
import { isWithheld, Withheld } from "@/resources/withheld";
import {
  Button,
  Card,
  CodeBlock,
  compareNames,
  DialogButton,
  download,
  Empty,
  ErrorNotice,
  Facts,
  formatBytes,
  Notice,
  Page,
  Table,
} from "@/ui";
import { textOf } from "./content";
import { ChangeDialog } from "./dialogs";
import { CONFIGS, type DataKind, type DataObject, SECRETS, useDataObject, useDataObjects } from "./kinds";
import { purposeOf } from "./purpose";

interface PartProps {
  kind: DataKind;
  object: DataObject;
  servicesOf: ServicesOf;
}

export const SecretPage = ({ name }: PageProps) => <DataPage kind={SECRETS} name={name} />;
export const ConfigPage = ({ name }: PageProps) => <DataPage kind={CONFIGS} name={name} />;

function DataPage({ kind, name }: { kind: DataKind; name: string }) {
  const reading = useDataObject(kind, name);
  const servicesOf = useServicesOf(kind.objectKind);
  const parents: [string, string][] = [[kind.title, path(`${kind.noun}s`)]];
  const object = reading.data;
  if (!object) return <PendingPage title={name} parents={parents} reading={reading} />;
  const parts = { kind, object, servicesOf };
  const [currentName = ""] = nameOf(object).split("@");
  const purpose = purposeOf(object);
  const facts = {
    Holds: purpose,
    "Used by": !purpose && <ServiceLinks names={servicesOf(object)} />,
    Content: kind === SECRETS && <span class="muted">Never shown</span>,
    Template: object.spec?.templating && "Filled in for each task",
    ...commonFacts(object),
  };
  return (
    <Page title={nameOf(object)} parents={parents} actions={!object.replacedBy && !purpose && <Actions {...parts} />}>
      <ErrorNotice error={reading.error} />
      {object.replacedBy && (
        <Notice>
          This is an earlier version of <a href={path(`${kind.noun}s`, currentName)}>{currentName}</a>.
        </Notice>
      )}
      <Card title="Details">
        <Facts facts={facts} />
      </Card>
      {kind === CONFIGS && object.spec && <Content name={nameOf(object)} data={object.spec.data} />}
      <EarlierVersions {...parts} />
    </Page>
  );
}

function Actions({ kind, object, servicesOf }: PartProps) {
  const services = servicesOf(object);
  return (
    <>
      {may(kind.update, nameOf(object)) && (
        <DialogButton label={kind.change} icon={Pencil}>
          {(close) => <ChangeDialog kind={kind} object={object} services={services} onClose={close} />}
        </DialogButton>
      )}
      <RemoveButton noun={kind.noun} method={kind.remove} object={object} services={services}>
        Its content and all its earlier versions are deleted. This cannot be undone.
      </RemoveButton>
    </>
  );
}

function Content({ name, data }: { name: string; data: Uint8Array }) {
  if (isWithheld(data))
    return (
      <Card title="Content">
        <Withheld noun="config" />
      </Card>
    );
  const text = textOf(data);
  const save = (
    <Button small icon={Download} onClick={() => download(name, [data.slice()])}>
      Download
    </Button>
  );
  return (
    <Card title="Content" actions={save}>
      {text === undefined ? (
        <Empty title={`${formatBytes(data.length)} that are not UTF-8 text`} />
      ) : (
        <CodeBlock text={text} />
      )}
    </Card>
  );
}

function EarlierVersions({ kind, object, servicesOf }: PartProps) {
  const { data = [] } = useDataObjects(kind, `${nameOf(object)}@`);
  if (data.length === 0) return null;
  const newestFirst = [...data].sort((left, right) => compareNames(nameOf(right), nameOf(left)));
  const columns = [nameColumn(`${kind.noun}s`), usedByColumn(servicesOf), timeColumn("Created", "createdAt")];
  return (
    <Card title="Earlier versions">
      <p class="muted">Each is kept while a task uses it or a service can be rolled back to it.</p>
      <Table<DataObject> label="Earlier versions" rows={newestFirst} rowKey={({ id }) => id} columns={columns} />
    </Card>
  );
}
