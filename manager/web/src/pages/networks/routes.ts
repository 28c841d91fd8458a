import type { Route } from "@/app/routes";

export const routes: Route[] = [
  { pattern: "/networks", load: async () => (await import("./NetworksPage")).NetworksPage },
  { pattern: "/networks/:name", load: async () => (await import("./NetworkPage")).NetworkPage },
];
