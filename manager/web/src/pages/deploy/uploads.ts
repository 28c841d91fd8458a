/** Files from the user's computer as the files of a draft. */
import { formatBytes } from "@/ui";
import { COMPOSE_FILE, type DraftFile } from "./drafts";

/** The manager's limits, known here so that a film or a whole repository is refused before it is read. */
const MAX_BYTES = 21 * 1024 ** 2;
const MAX_FILES = 10_000;

export const YAML_FILE = /\.ya?ml$/i;
const MARKS: Record<string, string> = { "255,254": "utf-16le", "254,255": "utf-16be" };
const DEFAULT_FILES = [COMPOSE_FILE, "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
const OVERRIDE_FILE = /^(docker-)?compose\.override\.ya?ml$/;
const OF_TOOLS = /\/(\.git|node_modules)\//;

/** Throw unless files of these sizes fit into one deploy. */
export function checkSizes(sizes: number[]): void {
  if (sizes.length > MAX_FILES || sizes.reduce((sum, size) => sum + size, 0) > MAX_BYTES) {
    throw new Error(
      `A deploy takes at most ${MAX_FILES} files and ${formatBytes(MAX_BYTES)}; add only the files that the compose file names.`,
    );
  }
}

/** Return the files with the uploads, each in the place of the file with its path. */
export async function withUploads(files: DraftFile[], uploads: File[]): Promise<DraftFile[]> {
  const wanted = uploads.filter((upload) => !OF_TOOLS.test(upload.webkitRelativePath));
  checkSizes(wanted.map((upload) => upload.size));
  const added = await Promise.all(wanted.map(read));
  const composeFile = composeFileAmong(added, !files[0]?.text?.trim());
  if (composeFile && composeFile.text === undefined) {
    const line = unreadableLine(composeFile.data);
    throw new Error(`${composeFile.path} cannot be read: line ${line} is not UTF-8 text; save the file as UTF-8.`);
  }
  if (composeFile) composeFile.path = COMPOSE_FILE;
  return [...new Map([...files, ...added].map((file) => [file.path, file])).values()];
}

function composeFileAmong(files: DraftFile[], takesAnyName: boolean): DraftFile | undefined {
  const named = DEFAULT_FILES.flatMap((name) => files.filter((file) => file.path === name))[0];
  if (named || !takesAnyName) return named;
  const candidates = files.filter((file) => YAML_FILE.test(file.path) && !file.isOverride && !file.path.includes("/"));
  return candidates.find((file) => file.text?.includes("services:")) ?? candidates[0];
}

async function read(upload: File): Promise<DraftFile> {
  const path = upload.webkitRelativePath.replace(/^[^/]*\//, "") || upload.name;
  const buffer = await upload.arrayBuffer().catch(() => {
    throw new Error(`${path} cannot be read; if it is a folder, use "Add folder".`);
  });
  const data = new Uint8Array(buffer);
  return { path, data, isOverride: OVERRIDE_FILE.test(path), text: textOf(data) };
}

/** Return what the editor shows, or undefined if it is not text. Until it is edited, the manager gets the bytes. */
function textOf(data: Uint8Array): string | undefined {
  try {
    const text = decode(data, true);
    return text.includes("\0") ? undefined : text;
  } catch {
    return undefined;
  }
}

function unreadableLine(data: Uint8Array = new Uint8Array()): number {
  const lines = decode(data, false).split("\n");
  return lines.findIndex((line) => line.includes("\0") || line.includes("\ufffd")) + 1;
}

function decode(data: Uint8Array, fatal: boolean): string {
  const encoding = MARKS[data.subarray(0, 2).join()] ?? "utf-8";
  return new TextDecoder(encoding, { fatal }).decode(data).replace(/\r\n?/g, "\n");
}
