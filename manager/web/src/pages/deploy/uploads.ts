/** Files from the user's computer as the files of a draft. */
import { formatBytes } from "@/ui";
import { COMPOSE_FILE, type DraftFile } from "./drafts";

/** The manager's limits, known here so that a film or a whole repository is refused before it is read. */
const MAX_BYTES = 21 * 1024 ** 2;
const MAX_FILES = 10_000;

export const YAML_FILE = /\.ya?ml$/i;
const ENV_FILE = /(^|[./_-])env($|[./_-])/i;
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
    throw new Error(`${composeFile.path} is neither UTF-8 nor UTF-16 text; save it as UTF-8.`);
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
  const encoding = encodingOf(data);
  const text = decoded(data, encoding);
  // The manager reads compose and env files as UTF-8. A key or a mounted file must arrive as it is.
  const isConverted = text !== undefined && encoding !== "utf-8" && (YAML_FILE.test(path) || ENV_FILE.test(path));
  return { path, text, data: isConverted ? undefined : data, isOverride: OVERRIDE_FILE.test(path) };
}

function encodingOf([first, second]: Uint8Array): string {
  if ((first === 0xff && second === 0xfe) || second === 0) return "utf-16le";
  return (first === 0xfe && second === 0xff) || first === 0 ? "utf-16be" : "utf-8";
}

function decoded(data: Uint8Array, encoding: string): string | undefined {
  try {
    const text = new TextDecoder(encoding, { fatal: true }).decode(data);
    return text.includes("\0") ? undefined : text.replace(/\r\n?/g, "\n");
  } catch {
    return undefined;
  }
}
