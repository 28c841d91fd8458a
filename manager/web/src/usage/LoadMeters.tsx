import type { NodeLoad } from "@proto/readings_pb";
import { counted, formatBytes, Meter } from "@/ui";

/** A node's CPU, memory and disk. Without a load the meters are empty. */
export function LoadMeters({ load }: { load?: NodeLoad }) {
  return (
    <div class="meters">
      <Meter label="CPU" {...(load && shareOfCpus(load.usedMillicpus / 1000, load.cpus))} />
      <Meter label="Mem" {...(load && shareOfBytes(load.usedMemoryBytes, load.memoryBytes))} />
      <Meter label="Disk" {...(load && shareOfBytes(load.usedDiskBytes, load.diskBytes))} />
    </div>
  );
}

function shareOfCpus(used: number, total: number) {
  return total ? { fraction: used / total, title: `${used.toFixed(2)} of ${counted(total, "core")}` } : {};
}

function shareOfBytes(used: bigint, total: bigint) {
  return total
    ? { fraction: Number(used) / Number(total), title: `${formatBytes(used)} of ${formatBytes(total)}` }
    : {};
}
