import { Download, X } from "lucide-preact";
import { useEffect, useState } from "preact/hooks";
import { keepReading } from "@/api/calls";
import { Button, download, errorText, formatBytes, toast } from "@/ui";
import { type LogLine, sourceName } from "./LogParser";
import { type LogChoice, LogReader } from "./LogReader";
import { readableEvent } from "./readableEvent";
import { matching } from "./useLog";

interface DownloadProps {
  choice: LogChoice;
  search: string;
  fileName: string;
}

/** Saves all lines that the nodes have of these logs and that match the search, in the order of time. */
export function DownloadButton({ choice, search, fileName }: DownloadProps) {
  const [sizeBytes, setSizeBytes] = useState<number>();
  const isActive = sizeBytes !== undefined;
  useEffect(
    () => (isActive ? save({ choice, search, fileName }, setSizeBytes) : undefined),
    [isActive, choice, search, fileName],
  );
  return (
    <Button icon={isActive ? X : Download} onClick={() => setSizeBytes(isActive ? undefined : 0)}>
      {isActive ? `Cancel (${formatBytes(sizeBytes)})` : "Download"}
    </Button>
  );
}

/** Start a download, and return a function that cancels it. `onProgress` gets no size when it is over. */
function save({ choice, search, fileName }: DownloadProps, onProgress: (sizeBytes?: number) => void): () => void {
  const reader = new LogReader(choice);
  // Unlike strings, blobs can go to the browser's disk.
  const parts: Blob[] = [];
  let sizeBytes = 0;
  // The search is of the lines as they are shown.
  const isFound = (line: LogLine) =>
    matching([choice.selection.nodes?.length ? readableEvent(line) : line], search).length > 0;
  function collect(): void {
    const lines = reader
      .takeInOrder()
      .filter(isFound)
      .map(({ at, source, text }) => `${at} ${sourceName(source)} | ${text}\n`);
    const part = new Blob([lines.join("")]);
    parts.push(part);
    sizeBytes += part.size;
    onProgress(sizeBytes);
  }
  async function readAll(signal: AbortSignal): Promise<void> {
    await reader.read(signal, collect);
    download(fileName, parts);
    const [problem] = reader.problems();
    if (problem) toast(`The file is incomplete. ${problem}`, "warning");
    onProgress();
  }
  return keepReading(readAll, (error) => {
    if (error.isTransient) return;
    toast(errorText(error), "error");
    onProgress();
  });
}
