/** The bytes of a secret or config as text, and back. Programs read them exactly, so nothing is cleaned up. */

/** Larger files are not even read. The manager has the exact limit, which is lower. */
const MAX_FILE_BYTES = 900 * 1024;

/** Return the bytes as text, with their byte order mark; undefined if they are no UTF-8 text. */
export function textOf(data: Uint8Array = new Uint8Array()): string | undefined {
  try {
    return data.includes(0) ? undefined : new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(data);
  } catch {
    return undefined;
  }
}

/** Return an edited text with the line ends of the original, because a text area turns CRLF into LF. */
export function withLineEndsOf(original: string, edited: string): string {
  const hasOnlyCrlf = original.includes("\r\n") && !/(^|[^\r])\n/.test(original);
  return hasOnlyCrlf ? edited.replace(/\r?\n/g, "\r\n") : edited;
}

/** Return the bytes to send. Empty content is refused, because an update would take it for "unchanged". */
export async function bytesOf(content: Blob): Promise<Uint8Array> {
  if (content.size === 0) throw new Error("The content is empty; type it, or choose a file that has some.");
  if (content.size > MAX_FILE_BYTES) throw new Error("The content is too large; put it into an image or a volume.");
  return new Uint8Array(await content.arrayBuffer());
}
