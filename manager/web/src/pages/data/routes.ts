import type { Route } from "@/app/routes";

export const routes: Route[] = [
  { pattern: "/secrets", load: async () => (await import("./DataListPage")).SecretsPage },
  { pattern: "/secrets/:name", load: async () => (await import("./DataPage")).SecretPage },
  { pattern: "/configs", load: async () => (await import("./DataListPage")).ConfigsPage },
  { pattern: "/configs/:name", load: async () => (await import("./DataPage")).ConfigPage },
];
