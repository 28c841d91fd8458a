/** CodeMirror. Import it lazily: it is larger than the rest of the page. */
import { defaultKeymap, history, historyKeymap, indentWithTab } from "@codemirror/commands";
import { yaml } from "@codemirror/lang-yaml";
import { HighlightStyle, syntaxHighlighting } from "@codemirror/language";
import { type Diagnostic, lintGutter, setDiagnostics } from "@codemirror/lint";
import { Annotation, type Text } from "@codemirror/state";
import { EditorView, highlightSpecialChars, keymap, lineNumbers, placeholder } from "@codemirror/view";
import { tags } from "@lezer/highlight";
import type { FileRemark } from "@proto/types_pb";
import { useLayoutEffect, useRef } from "preact/hooks";
import { cspNonce } from "@/ui";

interface EditorProps {
  label: string;
  text: string;
  hint: string;
  isYaml: boolean;
  remarks: FileRemark[];
  severity: Diagnostic["severity"];
  /** The cursor goes there whenever this is another object. */
  place?: FileRemark;
  onChange: (text: string) => void;
}

const FROM_PROPS = Annotation.define<boolean>();
const COLOURS = HighlightStyle.define([
  { tag: tags.propertyName, color: "var(--accent)" },
  { tag: tags.string, color: "var(--ok)" },
  { tag: [tags.labelName, tags.typeName], color: "var(--warning)" },
  { tag: [tags.comment, tags.meta, tags.punctuation], color: "var(--muted)" },
]);
const THEME = EditorView.theme({
  "&": { height: "100%", fontSize: "0.8rem" },
  "&.cm-focused": { outline: "1px solid var(--accent)" },
  ".cm-scroller": { fontFamily: "var(--mono)", lineHeight: "1.6" },
  ".cm-content": { caretColor: "var(--text)", padding: "8px 0" },
  ".cm-gutters": { background: "var(--canvas)", color: "var(--muted)", borderColor: "var(--line)" },
  ".cm-placeholder": { color: "var(--muted)" },
  ".cm-tooltip": { background: "var(--surface)", borderColor: "var(--line)", maxWidth: "min(480px, 90vw)" },
  // CodeMirror's own marks are images in data: addresses, whose colours cannot follow the theme.
  ".cm-lintRange": {
    backgroundImage: "none",
    textDecoration: "underline wavy var(--mark)",
    textUnderlineOffset: "3px",
  },
  ".cm-lint-marker": {
    content: "normal",
    width: "8px",
    height: "8px",
    margin: "4px 2px",
    borderRadius: "50%",
    background: "var(--mark)",
  },
  ".cm-lintRange-error, .cm-lint-marker-error": { "--mark": "var(--error)" },
  ".cm-lintRange-warning, .cm-lint-marker-warning": { "--mark": "var(--warning)" },
});

export function Editor({ label, text, hint, isYaml, remarks, severity, place, onChange }: EditorProps) {
  const parent = useRef<HTMLDivElement>(null);
  const view = useRef<EditorView>(null);
  const latestOnChange = useRef(onChange);
  latestOnChange.current = onChange;
  useLayoutEffect(() => {
    const created = new EditorView({
      parent: parent.current ?? undefined,
      doc: text,
      extensions: [
        EditorView.cspNonce.of(cspNonce),
        EditorView.contentAttributes.of({ "aria-label": label, tabindex: "0" }),
        EditorView.domEventHandlers({
          beforeinput: typeOverSelection,
          drop: (event) => Boolean(event.dataTransfer?.files.length),
        }),
        EditorView.updateListener.of(({ docChanged, state, transactions }) => {
          if (docChanged && !transactions[0]?.annotation(FROM_PROPS)) latestOnChange.current(state.doc.toString());
        }),
        [THEME, lintGutter(), lineNumbers(), highlightSpecialChars(), placeholder(hint)],
        [history(), keymap.of([...defaultKeymap, ...historyKeymap, indentWithTab])],
        isYaml ? [yaml(), syntaxHighlighting(COLOURS)] : [],
      ],
    });
    view.current = created;
    return () => created.destroy();
  }, []);
  useLayoutEffect(() => {
    const state = view.current?.state;
    if (!state || state.doc.eq(state.toText(text))) return;
    view.current?.dispatch({
      changes: { from: 0, to: state.doc.length, insert: text },
      annotations: FROM_PROPS.of(true),
    });
  }, [text]);
  useLayoutEffect(() => {
    if (!view.current) return;
    const { state } = view.current;
    const marks = remarks.map((remark) => ({ ...rangeOf(state.doc, remark), severity, message: remark.text }));
    view.current.dispatch(setDiagnostics(state, marks));
  }, [remarks, severity]);
  useLayoutEffect(() => {
    if (!view.current || !place) return;
    view.current.dispatch({ selection: { anchor: rangeOf(view.current.state.doc, place).from }, scrollIntoView: true });
    view.current.focus();
  }, [place]);
  return <div ref={parent} />;
}

/** Replace selected text without the browser, which would add a style attribute that the CSP refuses. */
function typeOverSelection({ inputType, data }: InputEvent, view: EditorView): boolean {
  if (inputType !== "insertText" || !data || view.state.selection.main.empty) return false;
  view.dispatch(view.state.replaceSelection(data), { userEvent: "input.type", scrollIntoView: true });
  return true;
}

function rangeOf(document: Text, remark: FileRemark): { from: number; to: number } {
  const line = document.line(Math.min(Math.max(remark.line, 1), document.lines));
  const offset = remark.column ? remark.column - 1 : line.text.search(/\S|$/);
  return { from: Math.min(line.from + offset, line.to), to: line.to };
}
