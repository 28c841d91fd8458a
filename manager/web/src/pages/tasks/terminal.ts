/** xterm.js, and its connection to a process in a container. */
import "@xterm/xterm/css/xterm.css";
import { Containers, type ProcessEnd } from "@proto/containers_pb";
import { FitAddon } from "@xterm/addon-fit";
import { Terminal } from "@xterm/xterm";
import { Call } from "@/api/calls";
import { cspNonce } from "@/ui";

const INPUT_CHUNK_BYTES = 16 * 1024;

/** Open a terminal that fills this element and has its font and colours, until `signal` aborts. */
export function openTerminal(element: HTMLElement, signal: AbortSignal): Terminal {
  adaptStyles(signal);
  const { fontFamily, color, backgroundColor } = getComputedStyle(element);
  const terminal = new Terminal({
    fontFamily,
    fontSize: 13,
    lineHeight: 1.15,
    scrollback: 5000,
    minimumContrastRatio: 4.5,
    theme: { foreground: color, background: backgroundColor },
  });
  const fitter = new FitAddon();
  const sizes = new ResizeObserver(() => fitter.fit());
  terminal.loadAddon(fitter);
  terminal.attachCustomKeyEventHandler((event) => !isForBrowser(event, terminal));
  terminal.open(element);
  fitter.fit();
  sizes.observe(element);
  signal.addEventListener("abort", () => {
    sizes.disconnect();
    terminal.dispose();
  });
  return terminal;
}

/** Run a command on this terminal, and return how it ended. */
export async function runIn(
  terminal: Terminal,
  start: { taskId: string; command: string[] },
  signal: AbortSignal,
  onStarted: () => void,
): Promise<ProcessEnd | undefined> {
  const call = new Call(Containers.method.exec, signal);
  const size = () => ({ rows: terminal.rows, columns: terminal.cols });
  function type(bytes: Uint8Array): void {
    for (let offset = 0; offset < bytes.length; offset += INPUT_CHUNK_BYTES) {
      void call.send({ input: { stdin: bytes.subarray(offset, offset + INPUT_CHUNK_BYTES) } });
    }
  }
  void call.send({ start: { ...start, env: ["TERM=xterm-256color"], stdin: true, terminal: size() } });
  terminal.onData((text) => type(new TextEncoder().encode(text)));
  terminal.onBinary((text) => type(Uint8Array.from(text, (character) => character.charCodeAt(0))));
  terminal.onResize(() => call.send({ input: { resize: size() } }));
  for await (const { started, stdout, end } of call) {
    if (end) return end;
    if (started) onStarted();
    // Waiting for the terminal holds back a process that prints faster than it can draw.
    if (stdout.length > 0) await new Promise<void>((resolve) => terminal.write(stdout, resolve));
  }
  return undefined;
}

/** Shift+Tab moves the focus out of the terminal, and Ctrl+C copies if text is selected. */
function isForBrowser({ key, shiftKey, ctrlKey }: KeyboardEvent, terminal: Terminal): boolean {
  return (shiftKey && key === "Tab") || (ctrlKey && key === "c" && terminal.hasSelection());
}

/**
 * Make the styles of xterm.js fit the content security policy, for as long as a terminal is open.
 *
 * It creates style elements and sets style attributes. It takes no nonce, and parts of it ignore `documentOverride`.
 */
function adaptStyles(signal: AbortSignal): void {
  document.createElement = createElement;
  signal.addEventListener("abort", () => Reflect.deleteProperty(document, "createElement"));
}

function createElement(tag: string): HTMLElement {
  const element = Document.prototype.createElement.call(document, tag);
  if (tag === "style") element.nonce = cspNonce;
  if (tag === "span") element.setAttribute = setAttribute;
  return element;
}

function setAttribute(this: HTMLElement, name: string, value: string): void {
  if (name === "style") this.style.cssText = value;
  else Element.prototype.setAttribute.call(this, name, value);
}
