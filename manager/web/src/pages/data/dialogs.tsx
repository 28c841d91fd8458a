/** Create a secret or config, and change its content. */
import { Upload } from "lucide-preact";
import { useRef, useState } from "preact/hooks";
import { call } from "@/api/calls";
import { navigate, path } from "@/app/router";
import { nameOf, ServiceLinks } from "@/resources/objects";
import { ActionDialog, Button, counted, formatBytes, Notice, TextArea, TextField, toast } from "@/ui";
import { bytesOf, textOf, withLineEndsOf } from "./content";
import { CONFIGS, type DataKind, type DataObject } from "./kinds";

interface DataDialogProps {
  kind: DataKind;
  onClose: () => void;
}

export function CreateDialog({ kind, onClose }: DataDialogProps) {
  const [name, setName] = useState("");
  const content = useContent(kind);
  async function create(): Promise<void> {
    await call(kind.create, { spec: { annotations: { name: name.trim() }, data: await content.read() } });
    navigate(path(`${kind.noun}s`, name.trim()));
  }
  return (
    <ActionDialog
      title={`New ${kind.noun}`}
      action={`Create ${kind.noun}`}
      wide={kind === CONFIGS}
      onSubmit={create}
      onClose={onClose}
    >
      <TextField required label="Name" value={name} onChange={setName} />
      {content.fields}
    </ActionDialog>
  );
}

export function ChangeDialog({
  kind,
  object,
  services = [],
  onClose,
}: DataDialogProps & { object: DataObject; services?: string[] }) {
  // The update names the version that was opened, so it cannot overwrite one that somebody else has saved since.
  const [opened, setOpened] = useState(object);
  const content = useContent(kind, textOf(opened.spec?.data));
  const name = nameOf(opened);
  const isOutdated = object.id !== opened.id;
  async function update(): Promise<void> {
    const spec = {
      annotations: object.spec?.annotations,
      templating: object.spec?.templating,
      data: await content.read(),
    };
    const { serviceIds } = await call(kind.update, { id: opened.id, spec });
    toast(`Saved ${name}.${serviceIds.length > 0 ? ` Updating ${counted(serviceIds.length, "service")}.` : ""}`);
    navigate(path(`${kind.noun}s`, name), { replace: true });
  }
  return (
    <ActionDialog
      title={`New version of ${name}`}
      action="Save"
      wide={kind === CONFIGS}
      disabled={!content.isChanged || isOutdated}
      onSubmit={update}
      onClose={onClose}
    >
      {content.fields}
      {isOutdated && (
        <Notice tone="warning" actions={<Button onClick={() => setOpened(object)}>Keep mine</Button>}>
          Another version was saved while you were editing.
        </Notice>
      )}
      {services.length > 0 && (
        <Notice tone="warning" title="Saving replaces the tasks of these services">
          <ServiceLinks names={services} />
        </Notice>
      )}
    </ActionDialog>
  );
}

/** Keep content that is typed or taken from a file, and return the fields for both. */
function useContent(kind: DataKind, original = "") {
  const [text, setText] = useState(original);
  const [file, setFile] = useState<File>();
  const picker = useRef<HTMLInputElement>(null);
  const hint = kind === CONFIGS ? undefined : "It cannot be shown again. A line break at its end is part of it.";
  const fields = file ? (
    <Notice
      title={file.name}
      actions={
        <Button small onClick={() => setFile(undefined)}>
          Type instead
        </Button>
      }
    >
      {formatBytes(file.size)}, taken exactly as it is.
    </Notice>
  ) : (
    <>
      <TextArea label="Content" hint={hint} rows={kind === CONFIGS ? 16 : 4} value={text} onChange={setText} />
      <div>
        <Button small icon={Upload} onClick={() => picker.current?.click()}>
          Choose a file
        </Button>
        <input hidden ref={picker} type="file" onChange={(event) => setFile(event.currentTarget.files?.[0])} />
      </div>
    </>
  );
  return {
    fields,
    isChanged: file !== undefined || text !== original,
    read: () => bytesOf(file ?? new Blob([withLineEndsOf(original, text)])),
  };
}
