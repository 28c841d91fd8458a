import { Control } from "@proto/control_pb";
import { Oidc } from "@proto/oidc_pb";
import { Plus } from "lucide-preact";
import { may } from "@/api/overview";
import type { PageProps } from "@/app/routes";
import { DialogButton, Empty, Page, Tabs } from "@/ui";
import { GroupEditor, RoleEditor, UserEditor } from "./editors";
import { GroupList, RoleList, UserList } from "./lists";
import { SingleSignOn } from "./SingleSignOn";

const { listUsers, listGroups, listRoles, createUser, createGroup, createRole } = Control.method;

const VIEWS = [
  {
    tab: "",
    title: "Users",
    View: UserList,
    reads: listUsers,
    adding: { label: "New user", method: createUser, Editor: UserEditor },
  },
  {
    tab: "groups",
    title: "Groups",
    View: GroupList,
    reads: listGroups,
    adding: { label: "New group", method: createGroup, Editor: GroupEditor },
  },
  {
    tab: "roles",
    title: "Roles",
    View: RoleList,
    reads: listRoles,
    adding: { label: "New role", method: createRole, Editor: RoleEditor },
  },
  { tab: "sso", title: "Single sign-on", View: SingleSignOn, reads: Oidc.method.getOidc },
];

export function UsersPage({ tab }: PageProps) {
  const views = VIEWS.filter((view) => may(view.reads));
  const shown = views.find((view) => view.tab === tab) ?? views[0];
  if (!shown) {
    return (
      <Page title="Users">
        <Empty title="You may not see users">Ask an admin for the permission.</Empty>
      </Page>
    );
  }
  const { adding, View } = shown;
  const addButton = adding && may(adding.method) && (
    <DialogButton label={adding.label} kind="primary" icon={Plus}>
      {(close) => <adding.Editor onClose={close} />}
    </DialogButton>
  );
  return (
    <Page title="Users" summary="Who may use this cluster, and for what." actions={addButton}>
      <Tabs base="/users" current={shown.tab} tabs={views.map((view) => [view.tab, view.title])} />
      <View />
    </Page>
  );
}
