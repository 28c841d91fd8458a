import { create } from "@bufbuild/protobuf";
import { Control } from "@proto/control_pb";
import type { Node } from "@proto/objects_pb";
import { AnnotationsSchema } from "@proto/types_pb";
import { Pencil, Plus, Trash2 } from "lucide-preact";
import { useState } from "preact/hooks";
import { may } from "@/api/overview";
import { Button, Card, Empty, IconButton, Notice, Table, TextField } from "@/ui";
import { ChangeDialog } from "./ChangeDialog";

type Label = [key: string, value: string];

export function NodeLabels({ node, name }: { node: Node; name: string }) {
  const [edited, setEdited] = useState<Label>();
  const [removed, setRemoved] = useState<string>();
  const mayChange = may(Control.method.updateNode);
  const actions = ([key, value]: Label) => (
    <>
      <IconButton icon={Pencil} label={`Edit ${key}`} onClick={() => setEdited([key, value])} />
      <IconButton icon={Trash2} label={`Remove ${key}`} onClick={() => setRemoved(key)} />
    </>
  );
  return (
    <Card
      title="Labels"
      actions={
        mayChange && (
          <Button small icon={Plus} onClick={() => setEdited(["", ""])}>
            Add label
          </Button>
        )
      }
    >
      {edited && <LabelDialog node={node} name={name} label={edited} onClose={() => setEdited(undefined)} />}
      {removed && (
        <ChangeDialog
          node={node}
          change={replacing(node, removed)}
          title={`Remove the label ${removed} from ${name}?`}
          action="Remove label"
          onClose={() => setRemoved(undefined)}
        />
      )}
      <Table
        label="Labels"
        rows={labelsOf(node).sort()}
        rowKey={([key]) => key}
        empty={
          <Empty title="No labels">
            Services choose nodes by them: <code>node.labels.disk==ssd</code>
          </Empty>
        }
        columns={[
          { title: "Key", cell: ([key]) => <code>{key}</code> },
          { title: "Value", cell: ([, value]) => <code>{value}</code> },
          mayChange && { title: "Actions", kind: "actions", cell: actions },
        ]}
      />
    </Card>
  );
}

function LabelDialog({ node, name, label, onClose }: { node: Node; name: string; label: Label; onClose: () => void }) {
  const [[key, value], setLabel] = useState(label);
  const change = key.trim() ? replacing(node, label[0], [key.trim(), value.trim()]) : undefined;
  const replaced = labelsOf(node).find(([other]) => other === key.trim() && other !== label[0]);
  const action = replaced ? "Replace label" : "Save label";
  return (
    <ChangeDialog node={node} change={change} title={`Label of ${name}`} action={action} onClose={onClose}>
      <TextField label="Key" required value={key} onChange={(typed) => setLabel([typed, value])} />
      <TextField label="Value" value={value} onChange={(typed) => setLabel([key, typed])} />
      {replaced && (
        <Notice tone="warning">
          A key has only one value. Replace <code>{replaced.join("=")}</code>?
        </Notice>
      )}
    </ChangeDialog>
  );
}

function labelsOf(node: Node): Label[] {
  return Object.entries(node.spec?.annotations?.labels ?? {});
}

/** Return the change that puts these labels in the place of the one with this key. */
function replacing(node: Node, oldKey: string, ...added: Label[]) {
  const labels = Object.fromEntries([...labelsOf(node).filter(([key]) => key !== oldKey), ...added]);
  return { annotations: { ...create(AnnotationsSchema, node.spec?.annotations), labels } };
}
