import { FloatingAddresses } from "@proto/floating_addresses_pb";
import { ObjectKind } from "@proto/objects_pb";
import type { ProxyStatus } from "@proto/routes_pb";
import { useQuery } from "@/api/hooks";
import { may } from "@/api/overview";
import { Card, type Column, Empty, Loaded, NodeLink, Page, Table } from "@/ui";
import { Certificates } from "./Certificates";
import { ROUTE_COLUMNS, routeKey, STATE_COLUMN, useRoutes } from "./listing";
import { PauseNotices } from "./pauses";

const PROXY_COLUMNS: Column<ProxyStatus>[] = [
  { title: "Node", value: ({ node }) => node, cell: ({ nodeId }) => <NodeLink id={nodeId} /> },
  { title: "Address", value: ({ address }) => address },
  STATE_COLUMN,
];

export function RoutesPage() {
  const reading = useRoutes();
  const empty = (
    <Empty title="No routes">
      Add <code>x-routes: [shop.example.com]</code> to a service in its compose file.
    </Empty>
  );
  return (
    <Page title="Routes" summary="A route sends the requests for a host name to a service.">
      <Loaded reading={reading}>
        {({ routes, proxies, pauses }) => (
          <>
            <PauseNotices pauses={pauses} />
            <Table filterable label="Routes" rows={routes} rowKey={routeKey} columns={ROUTE_COLUMNS} empty={empty} />
            <Certificates routes={routes} />
            {routes.length > 0 && proxies.length > 0 && (
              <Card title="Proxies">
                <Table label="Proxies" rows={proxies} rowKey={({ nodeId }) => nodeId} columns={PROXY_COLUMNS} />
              </Card>
            )}
          </>
        )}
      </Loaded>
      <Addresses />
    </Page>
  );
}

function Addresses() {
  const method = FloatingAddresses.method.listFloatingAddresses;
  const request = may(method) ? { stale: true } : undefined;
  const rows = useQuery(method, request, [ObjectKind.CLUSTER, ObjectKind.NODE]).data?.addresses;
  if (!rows?.length) return null;
  return (
    <Card title="Floating addresses">
      <Table
        label="Floating addresses"
        rows={rows}
        rowKey={({ spec }) => spec?.address ?? ""}
        columns={[
          { title: "Address", value: ({ spec }) => spec?.address ?? "" },
          { title: "Node", value: ({ node }) => node },
          STATE_COLUMN,
        ]}
      />
    </Card>
  );
}
