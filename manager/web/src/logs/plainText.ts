// biome-ignore-all lint/suspicious/noControlCharactersInRegex: this file exists to remove them

/** A terminal's escape sequences: colours and cursor moves, titles and links, and the short ones. */
const ESCAPES = /\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b]*(?:\x07|\x1b\\)|[ -/]*[0-~])/g;
/** Control characters but the tab, and the marks that reverse the direction of text. */
const CONTROLS = /[\x00-\x08\x0a-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]/g;

/** Remove from a line what only a terminal understands. */
export function plainText(line: string): string {
  return line.replace(ESCAPES, "").replaceAll("\r", " ").replace(CONTROLS, "");
}
