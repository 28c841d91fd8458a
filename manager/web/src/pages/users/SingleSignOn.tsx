import { ObjectKind, type OidcConfig } from "@proto/objects_pb";
import { Oidc } from "@proto/oidc_pb";
import { useQuery } from "@/api/hooks";
import { Card, CodeBlock, Facts, Loaded, Table } from "@/ui";
import { Badges, roleNames } from "./subjects";

const COMMAND = "swarm-cli sso set --issuer URL --client-id ID --client-secret-file FILE --role GROUP=viewer";

export function SingleSignOn() {
  return (
    <Loaded reading={useQuery(Oidc.method.getOidc, {}, [ObjectKind.CLUSTER])}>
      {({ config, redirectUrls }) =>
        config ? (
          <Settings config={config} redirectUrls={redirectUrls} />
        ) : (
          <Card title="Single sign-on is off">
            <p>
              People can log in through a provider of OpenID Connect. Register a client there with these redirect URLs:
            </p>
            <CodeBlock text={redirectUrls.join("\n")} />
            <p>Then give one of the provider's groups a role:</p>
            <CodeBlock text={COMMAND} />
          </Card>
        )
      }
    </Loaded>
  );
}

function Settings({ config, redirectUrls }: { config: OidcConfig; redirectUrls: string[] }) {
  return (
    <>
      <Card title="Provider">
        <Facts
          facts={{
            Label: config.label,
            Issuer: config.issuer,
            "Client id": config.clientId,
            Scopes: config.scopes.join(", "),
            "Name claim": config.nameClaim,
            "Groups claim": config.groupsClaim,
            "Redirect URLs": redirectUrls.map((url) => <div key={url}>{url}</div>),
          }}
        />
        <p class="muted">
          Change these settings with <code>swarm-cli sso set</code>.
        </p>
      </Card>
      <Card title="Who may log in">
        <Table
          label="Mappings"
          rows={config.mappings}
          rowKey={(mapping) => mapping.providerGroup}
          columns={[
            { title: "Provider's group", value: (mapping) => mapping.providerGroup },
            { title: "Roles", cell: (mapping) => <Badges names={roleNames(mapping)} /> },
            { title: "Groups", cell: (mapping) => <Badges names={mapping.groups} /> },
          ]}
        />
      </Card>
    </>
  );
}
