// npm's oidc-provider with one client. Its own sample pages load a font from outside, so this file has the login form.
// The only argument is the settings as JSON (test_sso.py). It ends when its standard input does.
import { readFileSync } from "node:fs";
import { createServer } from "node:https";
import { createRequire } from "node:module";

const packages = createRequire(new URL("../../../manager/web/", import.meta.url));
const { default: Provider } = await import(packages.resolve("oidc-provider"));
const { issuer, browserOrigin, certificateFile, client, groups } = JSON.parse(process.argv[2]);

const FORM = `<!doctype html><title>Provider</title><link rel="icon" href="data:,">
<form><label>Account <input name="account"></label><button>Continue</button></form>`;

const provider = new Provider(issuer, {
  clients: [client],
  claims: { email: ["email"], groups: ["groups"] },
  features: { devInteractions: { enabled: false } },
  pkce: { required: () => true },
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, email: `${sub}@example.com`, groups: groups[sub] }) }),
  renderError: (context, error) => {
    context.body = error;
  },
});

provider.use(async (context, next) => {
  if (context.path.startsWith("/interaction/")) return logIn(context);
  await next();
  // The managers reach the provider inside the testbed, and the browser through a forwarded port.
  if (context.oidc?.route === "discovery") context.body.authorization_endpoint = `${browserOrigin}/auth`;
});

async function logIn(context) {
  const accountId = context.query.account;
  if (!accountId) {
    context.body = FORM;
    return;
  }
  const { params } = await provider.interactionDetails(context.req, context.res);
  const grant = new provider.Grant({ accountId, clientId: params.client_id });
  grant.addOIDCScope(params.scope);
  const result = { login: { accountId }, consent: { grantId: await grant.save() } };
  context.redirect(await provider.interactionResult(context.req, context.res, result));
}

process.stdin.on("end", process.exit).resume();

const pem = readFileSync(certificateFile);
createServer({ cert: pem, key: pem }, provider.callback()).listen(new URL(issuer).port, () => console.log("listening"));
