/** Pausing and resuming the routes of a stack or a host. */
import { ObjectKind } from "@proto/objects_pb";
import { type PauseStatus, Routes } from "@proto/routes_pb";
import { CirclePause } from "lucide-preact";
import { useId, useState } from "preact/hooks";
import { call } from "@/api/calls";
import { useQuery } from "@/api/hooks";
import { may } from "@/api/overview";
import { ActionDialog, DialogButton, Field, Notice, Select, TextField, toast } from "@/ui";

const { listRoutes, pauseRoutes, resumeRoutes } = Routes.method;

interface PauseProps {
  /** A stack, or host names. */
  targets: string[];
  /** Those that are in force. */
  pauses: PauseStatus[];
}

/** Offers to pause one of the targets. */
export function PauseButton({ owner, targets, pauses }: PauseProps & { owner: string }) {
  if (!may(pauseRoutes, owner)) return null;
  return (
    <DialogButton label="Pause routes" icon={CirclePause}>
      {(close) => <PauseDialog targets={[...new Set(targets)]} pauses={pauses} onClose={close} />}
    </DialogButton>
  );
}

function PauseDialog({ targets, pauses, onClose }: PauseProps & { onClose: () => void }) {
  const [target, setTarget] = useState(targets[0] ?? "");
  const earlier = pauses.find(({ stack, host }) => (host || stack) === target);
  const [typed, setAllowed] = useState<string>();
  const allowed = typed ?? earlier?.allowedAddresses.join(", ") ?? "";
  const [file, setFile] = useState<File>();
  const fileId = useId();
  async function pause() {
    const page = file && new Uint8Array(await file.arrayBuffer());
    await call(pauseRoutes, { target, page, allowedAddresses: allowed.split(/[\s,]+/).filter(Boolean) });
    toast(`${target} is paused.`);
  }
  return (
    <ActionDialog title="Pause routes" action="Pause" danger onClose={onClose} onSubmit={pause}>
      <p>Visitors get 503 and a page until you resume, also after a deploy. The tasks keep running.</p>
      <Select label="Stack or host" value={target} onChange={setTarget} options={targets.map((name) => [name, name])} />
      {earlier && <Notice tone="warning">{target} is paused already. This replaces its page and its addresses.</Notice>}
      <Field id={fileId} label="Page" hint="An HTML file. Without one, visitors get the route's error page.">
        <input id={fileId} type="file" onChange={(event) => setFile(event.currentTarget.files?.[0])} />
      </Field>
      <TextField
        label="Addresses that are still served"
        placeholder="203.0.113.7, 10.0.0.0/8"
        value={allowed}
        onChange={setAllowed}
      />
    </ActionDialog>
  );
}

/** A notice for each pause, with the button that ends it. */
export function PauseNotices({ pauses }: { pauses: PauseStatus[] }) {
  return (
    <>
      {pauses.map(({ stack, host, allowedAddresses }) => (
        <Notice
          key={`${stack} ${host}`}
          tone="warning"
          title={`${host || stack} is paused`}
          actions={may(resumeRoutes, stack) && <ResumeButton target={host || stack} />}
        >
          Visitors get 503{allowedAddresses.length > 0 && `, except from ${allowedAddresses.join(", ")}`}.
        </Notice>
      ))}
    </>
  );
}

/** The notices of all pauses, for a page that shows no routes. */
export function AllPauses() {
  const request = may(listRoutes) ? { stale: true } : undefined;
  const listed = useQuery(listRoutes, request, [ObjectKind.ROUTE_PAUSE]).data;
  return <PauseNotices pauses={listed?.pauses ?? []} />;
}

function ResumeButton({ target }: { target: string }) {
  const resume = () => call(resumeRoutes, { target }).then(() => toast(`${target} is resumed.`));
  return (
    <DialogButton label="Resume routes" small>
      {(close) => (
        <ActionDialog title={`Resume ${target}`} action="Resume" onClose={close} onSubmit={resume}>
          <p>Visitors reach the application again.</p>
        </ActionDialog>
      )}
    </DialogButton>
  );
}
