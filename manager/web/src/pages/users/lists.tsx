/** The tables of users, groups and roles. */
import { Control } from "@proto/control_pb";
import type { Group, Role, User } from "@proto/objects_pb";
import { may } from "@/api/overview";
import { path } from "@/app/router";
import { Ago, DialogButton, Empty, Loaded, Table } from "@/ui";
import { validCredentials } from "./Credentials";
import { GroupEditor, RoleEditor } from "./editors";
import {
  Badges,
  nameOf,
  PermissionText,
  RemoveUnusedButton,
  roleNames,
  useGroups,
  useRoles,
  useUsers,
} from "./subjects";
import { UserStatus } from "./UserStatus";

const ROLES_COLUMN = {
  title: "Roles",
  value: (holder: User | Group) => roleNames(holder.spec).join(" "),
  cell: (holder: User | Group) => <Badges names={roleNames(holder.spec)} />,
};

export function UserList() {
  return (
    <Loaded reading={useUsers()}>
      {({ users }) => (
        <Table
          label="Users"
          rows={users}
          rowKey={(user) => user.id}
          filterable
          columns={[
            {
              title: "Name",
              value: nameOf,
              cell: (user) => <a href={path("users", "user", nameOf(user))}>{nameOf(user)}</a>,
            },
            { title: "Status", cell: (user) => <UserStatus user={user} /> },
            ROLES_COLUMN,
            { title: "Groups", value: (user) => user.spec?.groups.join(", ") ?? "" },
            { title: "Created", cell: (user) => <Ago at={user.meta?.createdAt} /> },
            { title: "Sessions and tokens", kind: "number", value: (user) => validCredentials(user).length },
          ]}
        />
      )}
    </Loaded>
  );
}

export function GroupList() {
  const users = useUsers().data?.users;
  const members = (group: Group) => (users ?? []).filter((user) => user.spec?.groups.includes(nameOf(group)));
  return (
    <Loaded reading={useGroups()}>
      {({ groups }) => (
        <Table
          label="Groups"
          rows={groups}
          rowKey={(group) => group.id}
          filterable
          empty={<Empty title="No groups">A group gives the same roles to several users.</Empty>}
          columns={[
            { title: "Name", value: nameOf },
            ROLES_COLUMN,
            users !== undefined && { title: "Members", value: (group) => members(group).map(nameOf).join(", ") },
            { title: "Actions", kind: "actions", cell: groupActions },
          ]}
        />
      )}
    </Loaded>
  );
}

export function RoleList() {
  const permissions = (role: Role) =>
    role.spec?.permissions.map((permission, index) => <PermissionText key={index} permission={permission} />);
  return (
    <Loaded reading={useRoles()}>
      {({ roles }) => (
        <Table
          label="Roles"
          rows={roles}
          rowKey={(role) => role.id}
          filterable
          columns={[
            { title: "Name", value: nameOf },
            { title: "Permissions", cell: permissions },
            { title: "Actions", kind: "actions", cell: roleActions },
          ]}
        />
      )}
    </Loaded>
  );
}

function groupActions(group: Group) {
  return (
    <>
      {may(Control.method.updateGroup) && (
        <DialogButton label="Edit" small>
          {(close) => <GroupEditor subject={group} onClose={close} />}
        </DialogButton>
      )}
      <RemoveUnusedButton noun="group" subject={group} />
    </>
  );
}

function roleActions(role: Role) {
  // Built-in roles are not stored, and so have no version.
  if (!role.meta?.version) return <span class="muted">Built in</span>;
  return (
    <>
      {may(Control.method.updateRole) && (
        <DialogButton label="Edit" small>
          {(close) => <RoleEditor subject={role} onClose={close} />}
        </DialogButton>
      )}
      <RemoveUnusedButton noun="role" subject={role} />
    </>
  );
}
