/** What users, groups and roles have in common. */
import { Control } from "@proto/control_pb";
import { type Group, ObjectKind, type Role, type User } from "@proto/objects_pb";
import type { Permission, RoleBinding } from "@proto/specs_pb";
import { call } from "@/api/calls";
import { useQuery } from "@/api/hooks";
import { may } from "@/api/overview";
import { ActionDialog, Badge, DialogButton, toast } from "@/ui";

const { listUsers, listGroups, listRoles } = Control.method;

// Each of these reads nothing for someone who may not see that kind.
export const useUsers = () => useQuery(listUsers, ifAllowed(listUsers), [ObjectKind.USER]);
export const useGroups = () => useQuery(listGroups, ifAllowed(listGroups), [ObjectKind.GROUP]);
export const useRoles = () => useQuery(listRoles, ifAllowed(listRoles), [ObjectKind.ROLE]);

function ifAllowed(method: { name: string }) {
  return may(method) ? { stale: true } : undefined;
}

export function nameOf(subject?: User | Group | Role): string {
  return subject?.spec?.annotations?.name ?? "";
}

/** Name each role with its namespace: "deployer in shop". */
export function roleNames(holder?: { roles: RoleBinding[] }): string[] {
  return (holder?.roles ?? []).map(({ role, namespace }) => (namespace ? `${role} in ${namespace}` : role));
}

/** Say what a permission allows: "get, update: service named web-*". */
export function PermissionText({ permission: { verbs, kinds, names } }: { permission: Permission }) {
  return (
    <div>
      <b>{verbs.includes("*") ? "all verbs" : verbs.join(", ")}:</b>{" "}
      {kinds.includes("*") ? "all kinds" : kinds.join(", ")}
      {names.length > 0 && ` named ${names.join(", ")}`}
    </div>
  );
}

export function Badges({ names = [] }: { names?: string[] }) {
  if (names.length === 0) return <span class="muted">None</span>;
  return (
    <span class="row">
      {[...new Set(names)].map((name) => (
        <Badge key={name}>{name}</Badge>
      ))}
    </span>
  );
}

export function RemoveUnusedButton({ noun, subject }: { noun: "group" | "role"; subject: Group | Role }) {
  const method = noun === "group" ? Control.method.removeGroup : Control.method.removeRole;
  if (!may(method)) return null;
  const remove = () => call(method, { id: subject.id }).then(() => toast(`Removed the ${noun} ${nameOf(subject)}.`));
  return (
    <DialogButton label="Remove" kind="danger" small>
      {(close) => (
        <ActionDialog
          title={`Remove ${nameOf(subject)}?`}
          action={`Remove ${noun}`}
          danger
          onSubmit={remove}
          onClose={close}
        >
          <p>No one loses access: a {noun} can be removed only when it is not in use.</p>
        </ActionDialog>
      )}
    </DialogButton>
  );
}
