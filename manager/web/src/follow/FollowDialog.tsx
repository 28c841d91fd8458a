import { type FollowStatus, StackFollows } from "@proto/stack_follows_pb";
import { useState } from "preact/hooks";
import { call } from "@/api/calls";
import { navigate, path } from "@/app/router";
import { useForm } from "@/pages/settings/form";
import { ActionDialog, Button, Checkbox, CodeBlock, ErrorNotice, Notice, TextArea, TextField, toastDone } from "@/ui";
import { useFollows } from "./follows";

const { followStack, scanHostKeys } = StackFollows.method;

/** The keys that the server at `url` has shown. */
interface Scan {
  url: string;
  hostKeys: string;
  fingerprints: string[];
  isConfirmed: boolean;
}

/** Has a stack follow a repository, or changes the settings of this follow. */
export function FollowDialog({ status, onClose }: { status?: FollowStatus; onClose: () => void }) {
  const spec = status?.follow?.spec;
  const { values, field } = useForm({
    name: spec?.annotations?.name ?? "",
    url: spec?.url ?? "",
    branch: spec?.previews?.branches ?? spec?.branch ?? "",
    limit: String(spec?.previews?.limit || ""),
    allowed: spec?.previews?.allowed.join("\n") ?? "",
    path: spec?.path ?? "",
    secret: spec?.secret ?? "",
    variables: status?.variableNames.join("\n") ?? "",
  });
  const [name, url] = [values.name.trim(), values.url.trim()];
  const branch = values.branch.trim();
  const hasPreviews = branch.includes("*");
  const [overwrite, setOverwrite] = useState(false);
  const [lastScan, setScan] = useState<Scan>();
  const scan = lastScan?.url === url ? lastScan : undefined;
  const isSsh = /^(ssh:\/\/|[^/:]+:(?!\/))/.test(url);
  const lacksHostKey = isSsh && url !== spec?.url && !scan?.isConfirmed;
  const isReplacing = useFollows().has(name) && !status;
  async function follow(): Promise<void> {
    const { variables, keepVariables } = parseVariables(values.variables, status?.variableNames ?? []);
    const { warnings } = await call(followStack, {
      spec: {
        annotations: { name },
        url,
        branch: hasPreviews ? "" : branch,
        previews: hasPreviews ? parsePreviews(branch, values.limit, values.allowed) : undefined,
        path: values.path.trim(),
        secret: values.secret.trim(),
        variables,
        hostKeys: scan?.isConfirmed ? scan.hostKeys : "",
      },
      keepVariables,
      overwrite,
    });
    toastDone(`${name} follows the repository.`, warnings);
    navigate(path("stacks", name));
  }
  return (
    <ActionDialog
      title={status ? `The repository of ${name}` : "Follow a repository"}
      action="Follow and deploy"
      disabled={lacksHostKey}
      onSubmit={follow}
      onClose={onClose}
    >
      <p>The cluster builds and deploys each new commit of the branch, with your rights.</p>
      {!status && <TextField required label="Stack" {...field("name")} />}
      {isReplacing && <Notice tone="warning">{name} follows a repository already. This replaces its settings.</Notice>}
      <TextField required label="Repository" hint="https://HOST/PATH or git@HOST:PATH" {...field("url")} />
      {isSsh && <HostKey url={url} scan={scan} onChange={setScan} />}
      <TextField
        label="Branch"
        placeholder="the repository's default"
        hint="A pattern such as preview/* makes a preview of each matching branch, which goes with its volumes when the branch is deleted."
        {...field("branch")}
      />
      {hasPreviews && (
        <>
          <TextField label="Most previews at a time" placeholder="5" {...field("limit")} />
          <TextArea
            label="Previews may use"
            hint="One in each line: secret:NAME, config:NAME, network:NAME, volume:NAME[:rw] or folder:/PATH[:rw]."
            rows={2}
            {...field("allowed")}
          />
        </>
      )}
      <TextField label="Compose file or its folder" placeholder="the top of the repository" {...field("path")} />
      <TextField
        label="Secret"
        hint="The name of a secret that holds a private ssh key, a token or USER:TOKEN. A public repository needs none."
        {...field("secret")}
      />
      <TextArea
        label="Variables"
        hint={`One NAME=VALUE in each line, without quotes.${status ? " A name alone keeps its stored value." : ""}`}
        rows={2}
        {...field("variables")}
      />
      <Checkbox
        label="Overwrite the stack"
        hint="Allows the next commit to change a deploy by hand or to lack inputs, and these settings to drop stored values."
        value={overwrite}
        onChange={setOverwrite}
      />
    </ActionDialog>
  );
}

function HostKey({ url, scan, onChange }: { url: string; scan?: Scan; onChange: (scan: Scan) => void }) {
  const [error, setError] = useState<unknown>();
  async function fetchKeys(): Promise<void> {
    setError(undefined);
    const { hostKeys, fingerprints } = await call(scanHostKeys, { url });
    onChange({ url, hostKeys, fingerprints, isConfirmed: false });
  }
  if (!scan) {
    return (
      <>
        <div class="row">
          <Button onClick={() => fetchKeys().catch(setError)}>Fetch the host key</Button>
        </div>
        <ErrorNotice error={error} />
      </>
    );
  }
  return (
    <>
      <CodeBlock text={scan.fingerprints.join("\n")} />
      <Checkbox
        label="These are the server's fingerprints"
        hint="Compare them with those that its operator publishes. The cluster will accept no other key."
        value={scan.isConfirmed}
        onChange={(isConfirmed) => onChange({ ...scan, isConfirmed })}
      />
    </>
  );
}

function parsePreviews(branches: string, limit: string, allowed: string) {
  if (!/^\d{0,3}$/.test(limit.trim())) throw new Error("The limit of previews is not a number such as 5.");
  const lines = allowed.split("\n").map((line) => line.trim());
  return { branches, limit: Number(limit), allowed: lines.filter(Boolean) };
}

/** Split the lines into new values, and the names of stored variables that stay as they are. */
function parseVariables(text: string, stored: string[]) {
  const variables: Record<string, string> = {};
  const keepVariables: string[] = [];
  for (const [index, line] of text.split("\n").entries()) {
    const [before = "", ...parts] = line.split("=");
    const name = before.trim();
    if (name && parts.length > 0) variables[name] = parts.join("=");
    else if (stored.includes(name)) keepVariables.push(name);
    else if (line.trim()) throw new Error(`Line ${index + 1} of the variables is not NAME=VALUE.`);
  }
  return { variables, keepVariables };
}
