const PART = /"((?:\\.|[^"\\])*)"|'([^']*)'|\\(.)|[^\s"'\\]/g;
const WORD = new RegExp(`(?:${PART.source})+`, "g");

/** Split a command at its spaces, with the quotes and backslashes of a shell. Undefined if a quote is not closed. */
export function wordsOf(command: string): string[] | undefined {
  if (command.replace(WORD, "").trim()) return undefined;
  return (command.match(WORD) ?? []).map((word) => word.replace(PART, unquoted));
}

function unquoted(part: string, inDoubleQuotes?: string, inSingleQuotes?: string, escaped?: string): string {
  return inDoubleQuotes?.replace(/\\(["\\$`])/g, "$1") ?? inSingleQuotes ?? escaped ?? part;
}
