/** The sizes of volumes. Nodes walk through all files to count them, so they are asked sparingly. */
import type { Volume } from "@proto/objects_pb";
import { type VolumeSize, Volumes } from "@proto/volumes_pb";
import { RefreshCw } from "lucide-preact";
import { useState } from "preact/hooks";
import { nameOf } from "@/resources/objects";
import { useAnswers } from "@/resources/useAnswers";
import { Button, formatBytes } from "@/ui";

/** Measure all volumes once, or one volume whenever its copies change. `button` measures again. */
export function useSizes(only?: Volume) {
  const [round, setRound] = useState(0);
  const copies = only?.data.map((copy) => [copy.nodeId, copy.state]);
  const request = { volumes: only ? [only.id] : [] };
  const { data = [], done, error } = useAnswers(Volumes.method.listVolumeSizes, request, `${round} ${copies}`);
  const isMeasuring = !done && !error;
  return {
    of: (volume: Volume) => data.filter((size) => size.volume === nameOf(volume)),
    button: (
      <Button icon={RefreshCw} small={Boolean(only)} disabled={isMeasuring} onClick={() => setRound(round + 1)}>
        {isMeasuring ? "Measuring…" : "Measure again"}
      </Button>
    ),
  };
}

export function totalBytes(sizes: VolumeSize[]): number {
  return sizes.reduce((sum, size) => sum + Number(size.sizeBytes), 0);
}

/** The sum of some sizes, which says so if it lacks any. */
export function Size({ sizes }: { sizes: VolumeSize[] }) {
  const error = sizes.find((size) => size.error)?.error;
  if (sizes.every((size) => size.error)) {
    return (
      <span class="muted" title={error}>
        {error ? "unknown" : "–"}
      </span>
    );
  }
  return <span class="nowrap" title={error}>{`${error ? "at least " : ""}${formatBytes(totalBytes(sizes))}`}</span>;
}
