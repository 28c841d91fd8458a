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
import { type Draft, useDraft } from "./drafts";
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
  const [hasDeployed, setHasDeployed] = useState(false);
  const deployment = useDeployment(draft, () => {
    markDeployed();
    setHasDeployed(true);
  });
  const { attempt, isOutdated } = deployment;
  const problems = attempt?.error?.detail?.problems;
  const [place, setPlace] = useState<FileRemark>();
  useEffect(() => setPlace(isOutdated ? undefined : problems?.[0]), [problems]);
  const upload = (uploads: File[]) =>
    withUploads(draft.files, uploads).then(
      (files) => change({ files }),
      (thrown) => toast(errorText(thrown), "error"),
    );
  return (
    <>
      <div class="deploy-bar">
        {!stack && <TextField label="Stack name" value={draft.name} onChange={(name) => change({ name })} />}
        <UploadButtons onFiles={upload} />
        {isChanged && <DiscardButton label="Discard" onDiscard={discard} />}
      </div>
      {!hasDeployed && <StackNotice draft={draft} deployed={deployed} onDiscard={discard} />}
      <div class="workbench">
        <div class="column">
          <FileTabs
            files={draft.files}
            remarks={problems ?? attempt?.plan?.remarks}
            severity={problems ? "error" : "warning"}
            place={place}
            onChange={(files) => change({ files })}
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
          {attempt?.result && <Progress stack={attempt.request.name} plan={attempt.plan} result={attempt.result} />}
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
function StackNotice({
  draft,
  deployed,
  onDiscard,
}: {
  draft: Draft;
  deployed?: GetStackSourceResponse;
  onDiscard: () => void;
}) {
  const name = draft.name.trim();
  if (deployed && draft.origin) {
    if (equals(GetStackSourceResponseSchema, deployed, draft.origin)) return null;
    return (
      <Notice tone="warning" actions={<DiscardButton label="Load the new file" onDiscard={onDiscard} />}>
        {name} has been deployed again since you began. Your text would undo that.
      </Notice>
    );
  }
  if (!name || !servicesByStack.value.has(name)) return null;
  return (
    <Notice actions={<EditButton stack={name} small />}>The stack {name} exists, and this file would update it.</Notice>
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
