/**
 * The dialogs that create or edit a user, group or role.
 *
 * Each keeps the version that it was opened with, so that the manager refuses to overwrite someone else's change.
 */
import { create } from "@bufbuild/protobuf";
import { Control } from "@proto/control_pb";
import type { Group, Role, User } from "@proto/objects_pb";
import { type Permission, type RoleBinding, RoleBindingSchema } from "@proto/specs_pb";
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { call } from "@/api/calls";
import { may } from "@/api/overview";
import { navigate, path } from "@/app/router";
import { ActionDialog, Checkbox, Select, TextField, toast } from "@/ui";
import { RowsField } from "./RowsField";
import { nameOf, useGroups, useRoles } from "./subjects";

interface EditorProps<Subject> {
  /** Without one, the dialog creates it. */
  subject?: Subject;
  onClose: () => void;
}

type Annotations = { name: string; labels?: Record<string, string> };

const NEW_BINDING = create(RoleBindingSchema, { role: "viewer" });

export function UserEditor(props: EditorProps<User>) {
  const [user] = useState(props.subject);
  const [roles, setRoles] = useState(user?.spec?.roles ?? [NEW_BINDING]);
  const [groups, setGroups] = useState(user?.spec?.groups ?? []);
  const offered = useGroups().data?.groups.map(nameOf) ?? [];
  async function save(annotations: Annotations): Promise<void> {
    const spec = { annotations, roles, groups, disabled: user?.spec?.disabled };
    if (user) {
      await call(Control.method.updateUser, { id: user.id, version: user.meta?.version, spec });
    } else {
      await call(Control.method.createUser, { spec });
      navigate(path("users", "user", annotations.name));
    }
  }
  return (
    <Editor {...props} noun="user" onSave={save}>
      <RolesField roles={roles} onChange={setRoles} />
      {offered.length > 0 && (
        <div>
          <h3>Groups</h3>
          {offered.map((group) => (
            <Checkbox
              key={group}
              label={group}
              value={groups.includes(group)}
              onChange={(isMember) =>
                setGroups(isMember ? [...groups, group] : groups.filter((name) => name !== group))
              }
            />
          ))}
        </div>
      )}
    </Editor>
  );
}

export function GroupEditor(props: EditorProps<Group>) {
  const [group] = useState(props.subject);
  const [roles, setRoles] = useState(group?.spec?.roles ?? [NEW_BINDING]);
  function save(annotations: Annotations) {
    const spec = { annotations, roles };
    if (!group) return call(Control.method.createGroup, { spec });
    return call(Control.method.updateGroup, { id: group.id, version: group.meta?.version, spec });
  }
  return (
    <Editor {...props} noun="group" onSave={save}>
      <RolesField roles={roles} onChange={setRoles} />
    </Editor>
  );
}

export function RoleEditor(props: EditorProps<Role>) {
  const [role] = useState(props.subject);
  const [rows, setRows] = useState(role?.spec?.permissions.map(asTexts) ?? [asTexts({})]);
  function save(annotations: Annotations) {
    const permissions = rows.map((row) => ({
      verbs: words(row.verbs),
      kinds: words(row.kinds),
      names: words(row.names),
    }));
    const spec = { annotations, permissions };
    if (!role) return call(Control.method.createRole, { spec });
    return call(Control.method.updateRole, { id: role.id, version: role.meta?.version, spec });
  }
  return (
    <Editor {...props} noun="role" onSave={save}>
      <RowsField noun="permission" rows={rows} blank={asTexts({})} onChange={setRows}>
        {(row, change) => (
          <>
            <TextField
              label="Verbs"
              placeholder="get, update"
              value={row.verbs}
              onChange={(verbs) => change({ verbs })}
            />
            <TextField
              label="Kinds"
              placeholder="service, task"
              value={row.kinds}
              onChange={(kinds) => change({ kinds })}
            />
            <TextField label="Names" placeholder="All" value={row.names} onChange={(names) => change({ names })} />
          </>
        )}
      </RowsField>
      <small>Separate several with commas. A * stands for all, and in a name for any characters: web-*.</small>
    </Editor>
  );
}

interface FrameProps extends EditorProps<User | Group | Role> {
  noun: string;
  onSave: (annotations: Annotations) => Promise<unknown>;
  children: ComponentChildren;
}

function Editor({ noun, subject, onSave, onClose, children }: FrameProps) {
  const [name, setName] = useState(nameOf(subject));
  async function save(): Promise<void> {
    await onSave({ name: name.trim(), labels: subject?.spec?.annotations?.labels });
    toast(`${subject ? "Saved" : "Created"} the ${noun} ${name}.`);
  }
  return (
    <ActionDialog
      title={subject ? `Edit ${name}` : `New ${noun}`}
      action={subject ? "Save" : `Create ${noun}`}
      onSubmit={save}
      onClose={onClose}
    >
      {!subject && <TextField label="Name" required value={name} onChange={setName} />}
      {children}
    </ActionDialog>
  );
}

function RolesField({ roles, onChange }: { roles: RoleBinding[]; onChange: (roles: RoleBinding[]) => void }) {
  const options = useRoles().data?.roles.map((role) => [nameOf(role), nameOf(role)] as const);
  const canChoose = may(Control.method.listRoles);
  return (
    <RowsField noun="role" rows={roles} blank={NEW_BINDING} onChange={onChange}>
      {(binding, change) => {
        const field = { label: "Role", value: binding.role, onChange: (role: string) => change({ role }) };
        return (
          <>
            {canChoose ? (
              <Select {...field} options={options ?? [[binding.role, binding.role]]} />
            ) : (
              <TextField {...field} />
            )}
            <TextField
              label="Namespace"
              placeholder="Whole cluster"
              value={binding.namespace}
              onChange={(namespace) => change({ namespace })}
            />
          </>
        );
      }}
    </RowsField>
  );
}

function asTexts({ verbs = [], kinds = [], names = [] }: Partial<Permission>) {
  return { verbs: verbs.join(", "), kinds: kinds.join(", "), names: names.join(", ") };
}

function words(text: string): string[] {
  return text.split(/[\s,]+/).filter(Boolean);
}
