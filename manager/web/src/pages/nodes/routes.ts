import type { Route } from "@/app/routes";

export const routes: Route[] = [
  { pattern: "/nodes", load: async () => (await import("./NodesPage")).NodesPage },
  { pattern: "/nodes/:name/:tab?", load: async () => (await import("./NodePage")).NodePage },
];
