import { Control } from "@proto/control_pb";
import type { Node } from "@proto/objects_pb";
import type { NodeSpec } from "@proto/specs_pb";
import type { ComponentChildren } from "preact";
import { call } from "@/api/calls";
import { ActionDialog, Loaded } from "@/ui";
import { BudgetConsent, useBudgetConsent } from "./BudgetConsent";
import { Consequences, usePreview, warningsOf } from "./Consequences";

interface ChangeProps {
  node: Node;
  /** The fields of the spec that change; undefined while a form is incomplete. */
  change?: Partial<NodeSpec>;
  title: string;
  action: string;
  onClose: () => void;
  children?: ComponentChildren;
}

/** Changes a node's spec, after showing what the manager says will follow. */
export function ChangeDialog({ node, change, children, ...dialog }: ChangeProps) {
  const update = { id: node.id, spec: node.spec && { ...node.spec, ...change } };
  const preview = usePreview(change && { updates: [update] });
  const consent = useBudgetConsent(preview.data);
  const submit = () =>
    call(Control.method.updateNode, { ...update, version: node.meta?.version, ignoreBudget: consent.ignoreBudget });
  return (
    <ActionDialog
      {...dialog}
      danger={warningsOf(preview.data).length > 0 || consent.ignoreBudget}
      disabled={!preview.data || consent.isBlocked}
      onSubmit={submit}
    >
      {children}
      <BudgetConsent {...consent} />
      {change && <Loaded reading={preview}>{(data) => <Consequences nodeId={node.id} preview={data} />}</Loaded>}
    </ActionDialog>
  );
}
