import type { ServiceRow } from "@proto/overview_pb";
import {
  type PortConfig,
  PortConfig_Local,
  PortConfig_Protocol,
  PortConfig_PublishMode,
  TaskState,
} from "@proto/types_pb";
import { cluster, nodes, tasksByService } from "@/api/overview";
import { enumName } from "@/ui";

const LOOPBACK = /^(localhost$|127\.|\[?::1\]?$)/;

/** The published ports of services, as links where a browser could open them. */
export function Ports({ services, limit = 4 }: { services: ServiceRow[]; limit?: number }) {
  const all = services.flatMap((service) => service.ports.map((port) => ({ service, port })));
  if (all.length === 0) return null;
  return (
    <span class="row">
      {all.slice(0, limit).map((published, index) => (
        <Port key={index} {...published} />
      ))}
      {all.length > limit && <span class="muted">and {all.length - limit} more</span>}
    </span>
  );
}

function Port({ service, port }: { service: ServiceRow; port: PortConfig }) {
  const text = `${port.publishedPort || "any"}:${port.targetPort}`;
  if (port.protocol !== PortConfig_Protocol.TCP)
    return (
      <span>
        {text}/{enumName(PortConfig_Protocol, port.protocol)}
      </span>
    );
  const host = port.hostIp || hostOf(service, port);
  if (!host || !port.publishedPort || LOOPBACK.test(port.hostIp)) return <span>{text}</span>;
  const scheme = [port.publishedPort, port.targetPort].some((number) => number % 1000 === 443) ? "https" : "http";
  const href = `${scheme}://${host.includes(":") ? `[${host}]` : host}:${port.publishedPort}/`;
  return (
    <a href={href} title={href} target="_blank" rel="noreferrer">
      {text}
    </a>
  );
}

function hostOf(service: ServiceRow, port: PortConfig): string | undefined {
  if (port.publishMode === PortConfig_PublishMode.HOST || port.local === PortConfig_Local.ONLY) {
    const running = tasksByService.value.get(service.id)?.find((task) => task.state === TaskState.RUNNING);
    return running && nodes.value.get(running.nodeId)?.address;
  }
  // A node's own address is often private. The page's host is known to be in reach, unless it is a proxy or a tunnel.
  const manager = nodes.value.get(cluster.value?.managerId ?? "");
  const isDirect = location.port && manager?.webUrl.includes(`:${location.port}`) && !LOOPBACK.test(location.hostname);
  return isDirect ? location.hostname.replace(/[[\]]/g, "") : manager?.address;
}
