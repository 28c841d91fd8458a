import type { Route } from "@/app/routes";

export const routes: Route[] = [
  { pattern: "/routes", load: async () => (await import("./RoutesPage")).RoutesPage },
  { pattern: "/routes/:name/:tab?", load: async () => (await import("./RoutePage")).RoutePage },
];
