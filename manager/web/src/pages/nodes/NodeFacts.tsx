import { type Node, Reachability } from "@proto/objects_pb";
import { NodeAvailability, type Resources } from "@proto/types_pb";
import { Ago, counted, enumName, Facts, formatBytes } from "@/ui";

/** Format what a machine has: "4 cores · 16 GiB". */
export function formatResources(resources?: Resources): string {
  return resources
    ? `${counted(Number(resources.nanoCpus) / 1e9, "core")} · ${formatBytes(resources.memoryBytes)}`
    : "";
}

export function NodeFacts({ node }: { node: Node }) {
  const { platform, engine, disk, raftswarmVersion } = node.description ?? {};
  const manager = node.managerStatus;
  return (
    <Facts
      facts={{
        ID: <code>{node.id}</code>,
        Availability: node.spec && enumName(NodeAvailability, node.spec.availability),
        Manager: manager && `${manager.address}, ${enumName(Reachability, manager.reachability)}`,
        Platform: platform && `${platform.os}/${platform.architecture}`,
        Kernel: engine?.kernelVersion,
        Docker: engine?.version,
        Raftswarm: raftswarmVersion,
        Disk: disk && `${formatBytes(disk.freeBytes)} free of ${formatBytes(disk.sizeBytes)}`,
        Joined: <Ago at={node.meta?.createdAt} />,
        "Certificate ends": node.certificateEnds && <Ago at={node.certificateEnds} />,
      }}
    />
  );
}
