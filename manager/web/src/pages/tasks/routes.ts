import type { Route } from "@/app/routes";

export const routes: Route[] = [
  { pattern: "/tasks/:name/:tab?", load: async () => (await import("./TaskPage")).TaskPage },
];
