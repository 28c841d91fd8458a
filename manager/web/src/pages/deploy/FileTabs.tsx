import type { FileRemark } from "@proto/types_pb";
import { useLayoutEffect, useMemo, useState } from "preact/hooks";
import { ActionDialog, Button, Checkbox, DialogButton, Empty, formatBytes, Lazy, TextField } from "@/ui";
import { COMPOSE_FILE, type DraftFile } from "./drafts";
import { YAML_FILE } from "./uploads";

interface FileTabsProps {
  files: DraftFile[];
  remarks?: FileRemark[];
  severity: "error" | "warning";
  /** The line to show. */
  place?: FileRemark;
  onChange: (files: DraftFile[]) => void;
}

const loadEditor = async () => (await import("./Editor")).Editor;

/** The files of a draft, one of them in the editor. */
export function FileTabs({ files, remarks, severity, place, onChange }: FileTabsProps) {
  const [chosen, choose] = useState(COMPOSE_FILE);
  useLayoutEffect(() => place && choose(place.file), [place]);
  const file = files.find(({ path }) => path === chosen) ?? files[0];
  const ownRemarks = useMemo(
    () => remarks?.filter((remark) => remark.file === file?.path) ?? [],
    [remarks, file?.path],
  );
  if (!file) return null;
  const edit = (changes: Partial<DraftFile>) =>
    onChange(files.map((other) => (other === file ? { ...file, ...changes } : other)));
  const askPath = (label: string, initial: string, apply: (path: string) => void) => (
    <DialogButton small label={label}>
      {(close) => (
        <PathDialog
          title={label}
          initial={initial}
          files={files}
          onClose={close}
          onPath={(path) => {
            apply(path);
            choose(path);
          }}
        />
      )}
    </DialogButton>
  );
  return (
    <section class="files" aria-label="Files">
      <div class="toolbar">
        {files.map(({ path }) => (
          <button
            key={path}
            type="button"
            class="file-tab mono"
            aria-pressed={path === file.path}
            onClick={() => choose(path)}
          >
            {path}
          </button>
        ))}
        <span class="grow" />
        {askPath("New file", "", (path) => onChange([...files, { path, text: "" }]))}
      </div>
      <div class="editor">
        {file.text === undefined ? (
          <Empty title="This file is not text">Its {formatBytes(file.data?.length ?? 0)} are sent as they are.</Empty>
        ) : (
          <Lazy
            key={file.path}
            load={loadEditor}
            props={{
              label: file.path,
              text: file.text,
              hint: hintFor(file.path),
              isYaml: YAML_FILE.test(file.path),
              remarks: ownRemarks,
              severity,
              place: place?.file === file.path ? place : undefined,
              onChange: (text: string) => edit({ text, data: undefined }),
            }}
          />
        )}
      </div>
      <div class="toolbar">
        <small>Escape, then Tab, leaves the editor.</small>
        <span class="grow" />
        {file.path !== COMPOSE_FILE && (
          <>
            {YAML_FILE.test(file.path) && (
              <Checkbox
                label={`Merge over ${COMPOSE_FILE}`}
                value={file.isOverride ?? false}
                onChange={(isOverride) => edit({ isOverride })}
              />
            )}
            {askPath("Rename", file.path, (path) => edit({ path }))}
            <Button small onClick={() => onChange(files.filter((other) => other !== file))}>
              Remove file
            </Button>
          </>
        )}
      </div>
    </section>
  );
}

function hintFor(path: string): string {
  if (path === COMPOSE_FILE) return "Paste or drop a compose file.";
  return path.endsWith(".env") ? "NAME=value" : "";
}

interface PathDialogProps {
  title: string;
  initial: string;
  files: DraftFile[];
  onPath: (path: string) => void;
  onClose: () => void;
}

function PathDialog({ title, initial, files, onPath, onClose }: PathDialogProps) {
  const [typed, setTyped] = useState(initial);
  const path = typed.trim().replace(/^\.\//, "");
  async function submit() {
    if (path !== initial && files.some((file) => file.path === path))
      throw new Error(`There is a file ${path} already; choose another path.`);
    onPath(path);
  }
  return (
    <ActionDialog title={title} action="Save" disabled={!path} onClose={onClose} onSubmit={submit}>
      <TextField
        label="Path"
        value={typed}
        onChange={setTyped}
        hint="As the compose file names it, such as conf/nginx.conf. With / at its end it is an empty folder."
      />
    </ActionDialog>
  );
}
