import { services } from "@/api/overview";
import { ProblemList } from "@/repairs/ProblemList";
import { counted, Page } from "@/ui";
import { DeployButton } from "../deploy/DeployButton";
import { ServiceTable } from "./ServiceTable";

export function ServicesPage() {
  return (
    <Page title="Services" summary={counted(services.value.size, "service")} actions={<DeployButton />}>
      <ProblemList brief about={(problem) => problem.serviceId !== ""} />
      <ServiceTable rows={[...services.value.values()]} ofAllStacks />
    </Page>
  );
}
