import type { Route } from "@/app/routes";

export const routes: Route[] = [{ pattern: "/", load: async () => (await import("./ClusterPage")).ClusterPage }];
