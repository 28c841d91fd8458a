import { Audit } from "@proto/audit_pb";
import { Control } from "@proto/control_pb";
import { ObjectKind, type User } from "@proto/objects_pb";
import type { VNode } from "preact";
import { useQuery } from "@/api/hooks";
import { may } from "@/api/overview";
import type { PageProps } from "@/app/routes";
import { Ago, Card, Facts, Loaded, Page } from "@/ui";
import { Credentials } from "./Credentials";
import { Badges, nameOf, PermissionText, roleNames } from "./subjects";
import { UserActions } from "./UserActions";
import { UserStatus } from "./UserStatus";

export function UserPage({ name }: PageProps) {
  const reading = useQuery(Control.method.getUser, { id: name, stale: true }, [ObjectKind.USER]);
  const user = reading.data?.user;
  return (
    <Page
      title={nameOf(user) || name}
      parents={[["Users", "/users"]]}
      status={user && <UserStatus user={user} />}
      actions={user && <UserActions user={user} />}
    >
      <Loaded reading={reading}>
        {() =>
          user && (
            <>
              <div class="columns">
                <Account user={user} hasPassword={reading.data?.hasPassword} />
                <Permissions user={user} />
              </div>
              <Credentials user={user} />
            </>
          )
        }
      </Loaded>
    </Page>
  );
}

function Account({ user, hasPassword }: { user: User; hasPassword?: boolean }) {
  const audit = <a href={`/audit?${new URLSearchParams({ user: nameOf(user) })}`}>Audit log</a>;
  return (
    <Card title="Account" actions={may(Audit.method.readAudit) && audit}>
      <Facts
        facts={{
          Roles: <Badges names={roleNames(user.spec)} />,
          Groups: <Badges names={user.spec?.groups} />,
          Password: hasPassword !== undefined && (hasPassword ? "set" : "none"),
          Provider: user.oidc?.issuer,
          Subject: user.oidc && <code>{user.oidc.subject}</code>,
          "Provider's groups": user.oidc && <Badges names={user.oidc.groups} />,
          Created: <Ago at={user.meta?.createdAt} />,
        }}
      />
    </Card>
  );
}

function Permissions({ user }: { user: User }) {
  const kinds = [ObjectKind.USER, ObjectKind.GROUP, ObjectKind.ROLE];
  const reading = useQuery(Control.method.getAccess, { user: nameOf(user) }, kinds);
  return (
    <Card title="Permissions">
      <Loaded reading={reading}>
        {({ permissions }) => {
          if (permissions.length === 0) return <p class="muted">None: the user has no role.</p>;
          const byPlace: Record<string, VNode[]> = {};
          for (const { namespace, permission } of permissions) {
            const place = namespace ? `In ${namespace}` : "Whole cluster";
            byPlace[place] ??= [];
            if (permission) byPlace[place].push(<PermissionText permission={permission} />);
          }
          return <Facts facts={byPlace} />;
        }}
      </Loaded>
    </Card>
  );
}
