import type { Route } from "@/app/routes";

export const routes: Route[] = [
  { pattern: "/volumes", load: async () => (await import("./VolumesPage")).VolumesPage },
  { pattern: "/volumes/:name", load: async () => (await import("./VolumePage")).VolumePage },
];
