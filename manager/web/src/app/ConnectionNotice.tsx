import { timestampMs } from "@bufbuild/protobuf/wkt";
import { cluster, interruptedAt, nodes, overviewError } from "@/api/overview";
import { connected } from "@/api/socket";
import { formatDuration, Notice, now } from "@/ui";
import { address } from "./router";

/** Says how old the data are while they are not live, and where the other managers are. */
export function ConnectionNotice() {
  const { staleSince, managerId } = cluster.value ?? {};
  const since = staleSince ? timestampMs(staleSince) : interruptedAt.value;
  if (since === undefined) return null;
  const manager = nodes.value.get(managerId ?? "")?.name ?? "the manager";
  const others = [...nodes.value.values()].filter((node) => node.webUrl && node.id !== managerId);
  const hasNoLeader = connected.value && staleSince;
  return (
    <div class="connection" data-connection={hasNoLeader ? "no-quorum" : "lost"}>
      <Notice tone="warning" title={hasNoLeader ? `No quorum, as seen from ${manager}` : `No connection to ${manager}`}>
        <span aria-live="off">These data are {formatDuration((now.value - since) / 1000)} old.</span>{" "}
        {connected.value && overviewError.value?.message} The page recovers by itself.
        {others.length > 0 && " Other managers:"}
        {others.map((node) => (
          <a key={node.id} href={new URL(node.webUrl).origin + address.value.pathname}>
            {node.name}
          </a>
        ))}
      </Notice>
    </div>
  );
}
