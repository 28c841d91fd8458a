import { Control } from "@proto/control_pb";
import { type NetworkEndpoint, ObjectKind } from "@proto/objects_pb";
import { TaskState } from "@proto/types_pb";
import { useQuery } from "@/api/hooks";
import { path } from "@/app/router";
import type { PageProps } from "@/app/routes";
import { commonFacts, nameOf, PendingPage, ServiceLinks, useServicesOf } from "@/resources/objects";
import { RemoveButton } from "@/resources/RemoveButton";
import {
  byName,
  Card,
  type Column,
  Empty,
  ErrorNotice,
  enumName,
  Facts,
  Labels,
  NodeLink,
  Page,
  Status,
  Table,
} from "@/ui";
import { Properties, subnetsOf } from "./properties";

const PARENTS: [string, string][] = [["Networks", "/networks"]];
const COLUMNS: Column<NetworkEndpoint>[] = [
  { title: "Task", value: ({ name }) => name, cell: ({ name, taskId }) => <a href={path("tasks", taskId)}>{name}</a> },
  { title: "Address", value: addressesOf, cell: (endpoint) => <code>{addressesOf(endpoint)}</code> },
  { title: "Node", value: ({ node }) => node, cell: ({ nodeId }) => <NodeLink id={nodeId} /> },
  {
    title: "State",
    value: stateOf,
    cell: (endpoint) => <Status tone={endpoint.serving ? "ok" : "neutral"}>{stateOf(endpoint)}</Status>,
  },
];

export function NetworkPage({ name }: PageProps) {
  const reading = useQuery(Control.method.getNetwork, { id: name }, [
    ObjectKind.NETWORK,
    ObjectKind.TASK,
    ObjectKind.NODE,
  ]);
  const servicesOf = useServicesOf(ObjectKind.NETWORK);
  const network = reading.data?.network;
  if (!network) return <PendingPage title={name} parents={PARENTS} reading={reading} />;
  const { spec } = network;
  const facts = {
    "Used by": <ServiceLinks names={servicesOf(network)} />,
    Subnet: <code>{subnetsOf(network)}</code>,
    "VXLAN ID": network.vni || undefined,
    "Path MTU": network.pathMtu || undefined,
    Options: Object.keys(spec?.driverOpts ?? {}).length > 0 && <Labels labels={spec?.driverOpts} />,
    ...commonFacts(network),
  };
  const actions = !spec?.ingress && !network.pendingDelete && (
    <RemoveButton noun="network" method={Control.method.removeNetwork} object={network} services={servicesOf(network)}>
      The network is removed from all nodes, and its subnet becomes free.
    </RemoveButton>
  );
  return (
    <Page title={nameOf(network)} parents={PARENTS} status={<Properties network={network} />} actions={actions}>
      <ErrorNotice error={reading.error} />
      <Card title="Details">
        <Facts facts={facts} />
      </Card>
      <Card title="Tasks">
        <Table
          filterable
          label="Tasks"
          rows={byName(network.endpoints)}
          rowKey={({ taskId }) => taskId}
          columns={COLUMNS}
          empty={<Empty title="No task is in this network" />}
        />
      </Card>
    </Page>
  );
}

function addressesOf({ address, ipv6Address }: NetworkEndpoint): string {
  return ipv6Address ? `${address}, ${ipv6Address}` : address;
}

function stateOf({ serving, state }: NetworkEndpoint): string {
  return serving ? "gets traffic" : `${enumName(TaskState, state)}, no traffic`;
}
