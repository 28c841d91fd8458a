import { Control, type PreviewServiceChangeRequest } from "@proto/control_pb";
import { useQuery } from "@/api/hooks";
import { Notice } from "@/ui";

/** Ask what a change means for the service's data. If the manager cannot say, the change is still possible. */
export function useDataWarnings(id: string, change?: PreviewServiceChangeRequest["change"]) {
  const { data, error } = useQuery(Control.method.previewServiceChange, change && { id, change });
  const notices = data?.warnings.map((warning) => (
    <Notice key={warning} tone="warning">
      {warning}
    </Notice>
  ));
  return { notices, isAnswered: Boolean(data || error) };
}
