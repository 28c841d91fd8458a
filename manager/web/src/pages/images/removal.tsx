/** Removes images from all nodes, after the manager has said which would go. */
import { type ImageRemoval, Images, RemoveImagesRequest_Prune as Prune } from "@proto/images_pb";
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { stream } from "@/api/calls";
import { useAnswers } from "@/resources/useAnswers";
import { ActionDialog, Checkbox, counted, Loaded, Notice, Table, toast } from "@/ui";
import { firstFew } from "./listing";

interface Callbacks {
  onRemoved: () => void;
  onClose: () => void;
}

interface RemovalProps extends Callbacks {
  title: string;
  request: { names?: string[]; force?: boolean; prune?: Prune };
  children: ComponentChildren;
}

const SHOWN_PROBLEMS = 3;

export function PruneDialog(callbacks: Callbacks) {
  const [all, setAll] = useState(false);
  return (
    <RemovalDialog
      title="Prune unused images on all nodes"
      request={{ prune: all ? Prune.ALL : Prune.MANAGED }}
      {...callbacks}
    >
      <Checkbox label="Include images that were built or loaded by hand" value={all} onChange={setAll} />
    </RemovalDialog>
  );
}

export function RemoveDialog({ name, ...callbacks }: Callbacks & { name: string }) {
  const [force, setForce] = useState(false);
  return (
    <RemovalDialog title={`Remove ${name}`} request={{ names: [name], force }} {...callbacks}>
      <Checkbox
        label="Force"
        hint="Also if a rollback or a stopped container needs it."
        value={force}
        onChange={setForce}
      />
    </RemovalDialog>
  );
}

function RemovalDialog({ title, request, children, onRemoved, onClose }: RemovalProps) {
  const method = Images.method.removeImages;
  const preview = useAnswers(method, { ...request, dryRun: true });
  const planned = outcomeOf(preview.data ?? [], request);
  const count = planned.removed.size;
  async function remove(): Promise<void> {
    const answers: ImageRemoval[] = [];
    for await (const answer of stream(method, request)) answers.push(answer);
    const { removed, problems } = outcomeOf(answers, request);
    toast(`Removed ${counted(removed.size, "image")}. ${problems}`, problems ? "warning" : "ok");
    onRemoved();
  }
  return (
    <ActionDialog
      danger
      title={title}
      action={count ? `Remove ${counted(count, "image")}` : "Remove"}
      disabled={!preview.done || count === 0}
      onSubmit={remove}
      onClose={onClose}
    >
      <p>An image that no registry has must be built or loaded again before it can be used.</p>
      {children}
      <Loaded reading={preview}>
        {() => (
          <Table
            label="Images to remove"
            rows={[...planned.removed]}
            rowKey={([image]) => image}
            columns={[
              { title: "Image", cell: ([image]) => image },
              { title: "Removed from", cell: ([, nodes]) => firstFew(nodes) },
            ]}
          />
        )}
      </Loaded>
      {planned.problems && <Notice tone="warning">{planned.problems}</Notice>}
    </ActionDialog>
  );
}

/** Return the nodes that lose each image, and sentences about what stays. */
function outcomeOf(answers: ImageRemoval[], { prune }: RemovalProps["request"]) {
  const removed = new Map<string, string[]>();
  const problems: string[] = [];
  for (const { image, refusal, nodes } of answers) {
    // A prune refuses only the images that the user has left out.
    if (refusal && !prune) problems.push(refusal);
    for (const { name, problem } of nodes) {
      if (problem) problems.push(`${name}: ${problem}`);
      else removed.set(image, [...(removed.get(image) ?? []), name]);
    }
  }
  const others = problems.splice(SHOWN_PROBLEMS);
  if (others.length > 0) problems.push(`And ${others.length} more.`);
  return { removed, problems: problems.join(" ") };
}
