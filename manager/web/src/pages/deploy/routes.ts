import type { Route } from "@/app/routes";

export const routes: Route[] = [{ pattern: "/deploy", load: async () => (await import("./DeployPage")).DeployPage }];
