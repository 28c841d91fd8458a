import { fileURLToPath } from "node:url";
import { defineConfig } from "vite";

const folder = (path: string) => fileURLToPath(new URL(path, import.meta.url));

export default defineConfig({
  resolve: { alias: { "@proto": folder("src/gen/swarm_api"), "@": folder("src") } },
  // The manager puts a new nonce here in every response.
  html: { cspNonce: "__CSP_NONCE__" },
  build: {
    outDir: "../swarm_manager/http/page",
    emptyOutDir: true,
    target: "es2022",
    assetsInlineLimit: 0, // the content security policy allows no data: URLs
    modulePreload: { polyfill: false },
    reportCompressedSize: false,
  },
});
