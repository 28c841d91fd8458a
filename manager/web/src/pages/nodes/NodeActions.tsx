import { Control } from "@proto/control_pb";
import type { Node } from "@proto/objects_pb";
import { NodeAvailability, NodeRole, NodeState } from "@proto/types_pb";
import { call } from "@/api/calls";
import { may } from "@/api/overview";
import { navigate } from "@/app/router";
import { ActionDialog, DialogButton, Loaded, Notice, toast } from "@/ui";
import { BudgetConsent, useBudgetConsent } from "./BudgetConsent";
import { ChangeDialog } from "./ChangeDialog";
import { Consequences, usePreview } from "./Consequences";

const CHANGES = [
  { label: "Activate", change: { availability: NodeAvailability.ACTIVE }, meaning: "The node takes new tasks again." },
  {
    label: "Drain",
    change: { availability: NodeAvailability.DRAIN },
    meaning: "The node's tasks leave it, and it takes no new ones until it is activated.",
  },
  {
    label: "Pause",
    change: { availability: NodeAvailability.PAUSE },
    meaning: "The node keeps its tasks, and takes no new ones until it is activated.",
  },
  {
    label: "Maintenance",
    verb: "Start maintenance of",
    change: { availability: NodeAvailability.MAINTENANCE },
    meaning: "For a reboot: the node takes no new tasks. Its tasks wait while it is down, and start there again.",
  },
  {
    label: "Promote",
    change: { role: NodeRole.MANAGER },
    meaning: "The node becomes a manager: it gets the cluster's state with all secrets, and counts for the quorum.",
  },
  {
    label: "Demote",
    change: { role: NodeRole.WORKER },
    meaning: "The node becomes a worker: it no longer counts for the quorum, and no longer serves this page.",
  },
];

export function NodeActions({ node, name }: { node: Node; name: string }) {
  // A manager holds all keys, so making one takes the permission to read the join tokens.
  const allowed = CHANGES.filter(({ change }) => change.role !== NodeRole.MANAGER || may(Control.method.getJoinTokens));
  const offered = allowed.filter(
    ({ change }) => change.role !== node.spec?.role && change.availability !== node.spec?.availability,
  );
  return (
    <>
      {may(Control.method.updateNode) &&
        offered.map(({ label, verb = label, change, meaning }) => (
          <DialogButton
            key={label}
            label={label}
            kind={change.availability === NodeAvailability.ACTIVE ? "primary" : undefined}
          >
            {(close) => (
              <ChangeDialog
                node={node}
                change={change}
                title={`${verb} ${name}?`}
                action={`${verb} ${name}`}
                onClose={close}
              >
                <p>{meaning}</p>
              </ChangeDialog>
            )}
          </DialogButton>
        ))}
      {may(Control.method.removeNode) && node.spec?.role === NodeRole.WORKER && (
        <DialogButton label="Remove" kind="danger">
          {(close) => <RemoveDialog node={node} name={name} onClose={close} />}
        </DialogButton>
      )}
    </>
  );
}

export function RemoveDialog({ node, name, onClose }: { node: Node; name: string; onClose: () => void }) {
  const preview = usePreview({ removals: [node.id] });
  const consent = useBudgetConsent(preview.data);
  const isUp = node.status?.state === NodeState.READY;
  async function remove(): Promise<void> {
    await call(Control.method.removeNode, { id: node.id, force: isUp, ignoreBudget: consent.ignoreBudget });
    toast(`Node ${name} was removed.`);
    navigate("/nodes");
  }
  return (
    <ActionDialog
      danger
      title={`Remove ${name}?`}
      action={`Remove ${name}`}
      confirmByTyping={name}
      disabled={!preview.data || consent.isBlocked}
      onSubmit={remove}
      onClose={onClose}
    >
      <p>The cluster forgets the node and revokes its certificate. The machine can only join again as a new node.</p>
      {isUp && (
        <Notice tone="warning" title="The node is up">
          It is safer to drain it, and to run <code>swarm-cli leave</code> on it first.
        </Notice>
      )}
      <BudgetConsent {...consent} />
      <Loaded reading={preview}>{(data) => <Consequences nodeId={node.id} preview={data} />}</Loaded>
    </ActionDialog>
  );
}
