import { ClusterEvent_Severity } from "@proto/events_pb";
import { nodes, services } from "@/api/overview";
import { queryParameter } from "@/app/router";
import { Checkbox, Page } from "@/ui";
import { EventList } from "./EventList";
import { KINDS } from "./kinds";
import { ParameterSelect } from "./ParameterSelect";

export function EventsPage() {
  const [problems, setProblems] = queryParameter("problems");
  const allServices = [...services.value.values()];
  const filter = {
    kinds: chosen("kind").flatMap((noun) => KINDS.get(noun) ?? []),
    stacks: chosen("stack"),
    services: chosen("service"),
    nodes: chosen("node"),
    minSeverity: problems ? ClusterEvent_Severity.WARNING : ClusterEvent_Severity.INFO,
  };
  const toolbar = (
    <>
      <ParameterSelect label="Kind" choices={[...KINDS.keys()]} />
      <ParameterSelect label="Stack" choices={allServices.map((service) => service.stack)} />
      <ParameterSelect label="Service" choices={allServices.map((service) => service.name)} />
      <ParameterSelect label="Node" choices={[...nodes.value.values()].map((node) => node.name)} />
      <Checkbox label="Only problems" value={problems !== ""} onChange={(isOn) => setProblems(isOn ? "1" : "")} />
    </>
  );
  return (
    <Page title="Events" summary="What happened in the cluster, newest first.">
      <EventList filter={filter} toolbar={toolbar} />
    </Page>
  );
}

function chosen(parameter: string): string[] {
  return [queryParameter(parameter)[0]].filter(Boolean);
}
