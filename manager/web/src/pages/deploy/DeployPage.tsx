import "./deploy.css";
import { equals } from "@bufbuild/protobuf";
import { Control, type GetStackSourceResponse, GetStackSourceResponseSchema } from "@proto/control_pb";
import { ObjectKind } from "@proto/objects_pb";
import { StackFollows } from "@proto/stack_follows_pb";
import type { FileRemark } from "@proto/types_pb";
import { GitBranch } from "lucide-preact";
import { useEffect, useState } from "preact/hooks";
import { useQuery } from "@/api/hooks";
import { may } from "@/api/overview";
import { path, queryParameter } from "@/app/router";
import { FollowDialog } from "@/follow/FollowDialog";
import { ActionDialog, Checkbox, DialogButton, Empty, errorText, Loaded, Notice, Page, TextField, toast } from "@/ui";
import { servicesByStack } from "../stacks/members";
import { EditButton } from "./DeployButton";
import { type Base, type Draft, useDraft, withFiles } from "./drafts";
import { FileTabs } from "./FileTabs";
import { PlanPanel } from "./PlanPanel";
import { Progress } from "./Progress";
import { UploadButtons } from "./UploadButtons";
import { withUploads } from "./uploads";
import { useDeployment } from "./useDeployment";

export function DeployPage() {
  const [stack] = queryParameter("stack");
  const mayDeploy = may(Control.method.deployStack, stack || undefined);
  const source = useQuery(Control.method.getStackSource, stack && mayDeploy ? { id: stack, stale: true } : undefined, [
    ObjectKind.STACK,
  ]);
  if (!mayDeploy)
    return (
      <Page title="Deploy">
        <Empty title="Your roles do not allow this deploy">An admin can give you the role deployer.</Empty>
      </Page>
    );
  if (!stack)
    return (
      <Page
        title="Deploy"
        summary="A compose file, with its .env and the other files that it names"
        actions={<FollowButton />}
      >
        <Workbench stack="" />
      </Page>
    );
  return (
    <Page
      title={`Edit ${stack}`}
      parents={[
        ["Stacks", "/stacks"],
        [stack, path("stacks", stack)],
      ]}
      summary="Secrets, env files, mounted files and built images stay as they are deployed, unless you add new files."
    >
      <Loaded reading={source}>{(deployed) => <Workbench key={stack} stack={stack} deployed={deployed} />}</Loaded>
    </Page>
  );
}

function FollowButton() {
  if (!may(StackFollows.method.followStack)) return null;
  return (
    <DialogButton label="Follow a repository" icon={GitBranch}>
      {(close) => <FollowDialog onClose={close} />}
    </DialogButton>
  );
}

function Workbench({ stack, deployed }: { stack: string; deployed?: GetStackSourceResponse }) {
  const { draft, isChanged, change, discard, markDeployed } = useDraft(stack, deployed);
  const deployment = useDeployment(draft, markDeployed);
  const { attempt, isOutdated } = deployment;
  const problems = attempt?.error?.detail?.problems;
  const [place, setPlace] = useState<FileRemark>();
  useEffect(() => setPlace(isOutdated ? undefined : problems?.[0]), [problems]);
  const upload = (uploads: File[]) =>
    withUploads(draft.files, uploads).then(
      (files) => change(withFiles(draft, files)),
      (thrown) => toast(errorText(thrown), "error"),
    );
  return (
    <>
      <div class="deploy-bar">
        {!stack && <TextField label="Stack name" value={draft.name} onChange={(name) => change({ name })} />}
        <UploadButtons onFiles={upload} />
        {isChanged && <DiscardButton label="Discard" onDiscard={discard} />}
      </div>
      <StackNotice draft={draft} onReload={deployed && discard} />
      <div class="workbench">
        <div class="column">
          <FileTabs
            files={draft.files}
            remarks={problems ?? attempt?.plan?.remarks}
            severity={problems ? "error" : "warning"}
            place={place}
            onChange={(files) => change(withFiles(draft, files))}
          />
          <Checkbox
            label="Remove the stack's services that are not in the file"
            value={draft.prune}
            onChange={(prune) => change({ prune })}
          />
          {deployed?.folder && (
            <p class="muted">
              The next deploy from <code>{deployed.folder}</code> undoes what you change only here.
            </p>
          )}
        </div>
        <div class="column">
          {(!attempt?.result || isOutdated) && (
            <PlanPanel
              deployment={deployment}
              missing={missingFrom(draft)}
              onShow={(remark) => setPlace({ ...remark })}
            />
          )}
          {attempt?.result && attempt.base && (
            <Progress base={attempt.base} plan={attempt.plan} result={attempt.result} />
          )}
        </div>
      </div>
    </>
  );
}

function missingFrom(draft: Draft): string {
  const name = draft.name.trim();
  if (!draft.files[0]?.text?.trim()) return "Paste a compose file first.";
  if (!name) return "Give the stack a name first.";
  return may(Control.method.deployStack, name) ? "" : "Your roles do not allow a stack of this name.";
}

/** Warns when the draft would replace something that the user has not seen. */
function StackNotice({ draft, onReload }: { draft: Draft; onReload?: () => void }) {
  const name = draft.name.trim();
  if (draft.base?.stack === name) return <LaterDeploy base={draft.base} onReload={onReload} />;
  if (!name || !servicesByStack.value.has(name)) return null;
  return (
    <Notice actions={<EditButton stack={name} small />}>The stack {name} exists, and this file would update it.</Notice>
  );
}

function LaterDeploy({ base, onReload }: { base: Base; onReload?: () => void }) {
  const { stack, version, origin } = base;
  const { data } = useQuery(Control.method.getStackSource, { id: stack, stale: true }, [ObjectKind.STACK]);
  if (!data?.version || data.version <= version) return null;
  if (origin && equals(GetStackSourceResponseSchema, { ...data, version }, origin)) return null;
  const action = onReload ? (
    <DiscardButton label="Load the new file" onDiscard={onReload} />
  ) : (
    <EditButton stack={stack} small />
  );
  return (
    <Notice tone="warning" actions={action}>
      {stack} has been deployed again since you began. Your text would undo that.
    </Notice>
  );
}

function DiscardButton({ label, onDiscard }: { label: string; onDiscard: () => void }) {
  return (
    <DialogButton label={label}>
      {(close) => (
        <ActionDialog
          title="Discard your changes"
          action="Discard"
          danger
          onClose={close}
          onSubmit={async () => onDiscard()}
        >
          <p>What you have typed and added here is lost. Nothing changes in the cluster.</p>
        </ActionDialog>
      )}
    </DialogButton>
  );
}
