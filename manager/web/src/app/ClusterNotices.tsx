import { cluster } from "@/api/overview";
import { Notice } from "@/ui";

/** Shows the warnings about a cluster that works, such as of a manager's slow disk. */
export function ClusterNotices() {
  const notices = cluster.value?.notices ?? [];
  if (notices.length === 0) return null;
  return (
    <div class="cluster-notices">
      {notices.map((notice) => (
        <Notice key={notice.id} tone="warning" title={notice.title}>
          {notice.reason} {notice.remedy?.action}
        </Notice>
      ))}
    </div>
  );
}
