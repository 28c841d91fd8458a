import type { Route } from "@/app/routes";

export const routes: Route[] = [
  { pattern: "/stacks", load: async () => (await import("./StacksPage")).StacksPage },
  { pattern: "/stacks/:name/:tab?", load: async () => (await import("./StackPage")).StackPage },
];
