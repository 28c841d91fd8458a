import { Containers, type ListProcessesResponse } from "@proto/containers_pb";
import type { Task } from "@proto/objects_pb";
import { RefreshCw } from "lucide-preact";
import { useState } from "preact/hooks";
import { call } from "@/api/calls";
import { useQuery } from "@/api/hooks";
import { Button, Empty, Loaded, Table } from "@/ui";
import { hasProcesses } from "./taskFacts";

export function Processes({ task }: { task: Task }) {
  return hasProcesses(task) ? (
    <ProcessTable key={task.id} taskId={task.id} />
  ) : (
    <Empty title="No processes">The task is not running.</Empty>
  );
}

function ProcessTable({ taskId }: { taskId: string }) {
  const first = useQuery(Containers.method.listProcesses, { taskId });
  const [refreshed, setRefreshed] = useState<ListProcessesResponse>();
  const refresh = () => call(Containers.method.listProcesses, { taskId }).then(setRefreshed);
  return (
    <Loaded reading={refreshed ? { data: refreshed } : first}>
      {({ titles, processes }) => (
        <Table<string[]>
          label="Processes"
          filterable
          toolbar={
            <Button icon={RefreshCw} onClick={refresh}>
              Refresh
            </Button>
          }
          rows={processes.map((process) => process.values)}
          rowKey={(values) => values.join(" ")}
          columns={titles.map((title, index) => ({
            title,
            value: (values) => values[index] ?? "",
            cell: (values) => (index === titles.length - 1 ? <code>{values[index]}</code> : values[index]),
          }))}
        />
      )}
    </Loaded>
  );
}
