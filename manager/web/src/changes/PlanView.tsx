import type { DeployStackResponse } from "@proto/control_pb";
import type { FileRemark } from "@proto/types_pb";
import { Checkbox, counted, Notice } from "@/ui";
import { ChangeList } from "./ChangeList";

type ShowPlace = (remark: FileRemark) => void;

/** The dry run of a deploy or a rollback. Its objections need a MountConsent. */
export function PlanView({ plan, onShow }: { plan: DeployStackResponse; onShow?: ShowPlace }) {
  const warnings = plan.remarks.filter(({ isNote }) => !isNote);
  const notes = plan.remarks.filter(({ isNote }) => isNote);
  return (
    <>
      <ChangeList changes={plan.changes} />
      {plan.missingImages.length > 0 && (
        <Notice tone="error" title="Images are missing">
          No node or registry has the image of {plan.missingImages.join(", ")}. Build it with <code>swarm-cli up</code>{" "}
          in the project's folder.
        </Notice>
      )}
      {warnings.length > 0 && (
        <Notice tone="warning" title={counted(warnings.length, "warning")}>
          <Remarks remarks={warnings} onShow={onShow} />
        </Notice>
      )}
      {notes.length > 0 && (
        <Notice title={counted(notes.length, "note")}>
          <Remarks remarks={notes} onShow={onShow} />
        </Notice>
      )}
      {plan.notes.length > 0 && <Notice>{plan.notes.join("\n")}</Notice>}
      {plan.objections.length > 0 && (
        <Notice tone="error" title="This changes mounted data">
          {plan.objections.join("\n")}
        </Notice>
      )}
    </>
  );
}

export function MountConsent(props: { value: boolean; onChange: (value: boolean) => void }) {
  return <Checkbox label="Allow these changes of mounts" hint="No data are deleted." {...props} />;
}

/** Errors or warnings, each with a button that shows its line. */
export function Remarks({ remarks, onShow }: { remarks: FileRemark[]; onShow?: ShowPlace }) {
  return (
    <ul class="remarks">
      {remarks.map((remark, index) => (
        <li key={index}>
          {remark.file && onShow && (
            <button type="button" class="mono" onClick={() => onShow(remark)}>
              {remark.file}:{remark.line}
            </button>
          )}{" "}
          {remark.text}
        </li>
      ))}
    </ul>
  );
}
