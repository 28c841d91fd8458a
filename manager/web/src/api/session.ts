/**
 * Who is logged in. A session needs both a cookie and a key from this origin's storage, because browsers send the
 * cookie to every port of the host (swarm_manager/http/login/cookies.py).
 */
import { signal } from "@preact/signals";
import { ApiError, asApiError } from "./errors";

export interface Session {
  /** Empty when no one is logged in. */
  user: string;
  /** Whether users can log in with a password. */
  password: boolean;
  /** The label of the identity provider; empty when there is none. */
  oidc: string;
}

export type Credentials = { link: string } | { user: string; password: string };

const RETRY_MS = 2000;
const TIMEOUT_MS = 30_000;
const KEY_ITEM = "session-key";
const NO_STORAGE = "This browser does not keep the session. Allow cookies and site data for this address.";

/** Undefined until the manager has answered. */
export const session = signal<Session>();
/** Why the session has ended, or why the manager cannot tell yet whether there is one. */
export const sessionProblem = signal("");

const otherTabs = new BroadcastChannel("session");
otherTabs.onmessage = ({ data }) => (data === "login" ? loadSession() : endSession("You have logged out."));

/** Ask the manager who is logged in, until it answers. */
export async function loadSession(): Promise<void> {
  for (;;) {
    try {
      session.value = await (await ask("GET", "/auth/session")).json();
      sessionProblem.value = "";
      return;
    } catch (thrown) {
      sessionProblem.value = asApiError(thrown).message;
    }
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
  }
}

/** Note that the session has ended. */
export function endSession(reason: string): void {
  sessionProblem.value = reason;
  if (session.value) session.value = { ...session.value, user: "" };
  if (reason) refreshWaysToLogIn().catch(() => {}); // without an answer, the known ones stay
}

/** Ask again for passwords and the identity provider, which may have changed during the session. */
async function refreshWaysToLogIn(): Promise<void> {
  const { password, oidc }: Session = await (await ask("GET", "/auth/session")).json();
  if (session.value) session.value = { ...session.value, password, oidc };
}

/** Start a session for all tabs of this origin. */
export async function logIn(credentials: Credentials): Promise<void> {
  await ask("POST", "/auth/login", credentials);
  endSession(""); // closes the socket of an earlier session
  await loadSession();
  if (!session.value?.user) throw new Error(NO_STORAGE);
  otherTabs.postMessage("login");
}

/** End the session on all managers. If they cannot be told, it ends in this browser, which forgets its key. */
export async function logOut(): Promise<void> {
  const outcome = await ask("POST", "/auth/logout").then(
    () => "You have logged out.",
    (error) => `This browser is logged out, but the cluster could not revoke the session. ${error.message}`,
  );
  localStorage.removeItem(KEY_ITEM);
  otherTabs.postMessage("logout");
  endSession(outcome);
}

/** Return the subprotocols with which the socket is opened. They carry the key, as a socket has no headers. */
export function socketProtocols(): string[] {
  return ["raftswarm", `key.${sessionKey()}`];
}

function sessionKey(): string {
  try {
    const key = localStorage.getItem(KEY_ITEM) ?? randomKey();
    localStorage.setItem(KEY_ITEM, key);
    return key;
  } catch {
    throw new Error(NO_STORAGE);
  }
}

function randomKey(): string {
  const bytes = crypto.getRandomValues(new Uint8Array(32));
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}

async function ask(method: string, path: string, body?: Credentials): Promise<Response> {
  const headers = { "Content-Type": "application/json", "X-Session-Key": sessionKey() };
  const options = {
    method,
    headers,
    body: body ? JSON.stringify(body) : null,
    signal: AbortSignal.timeout(TIMEOUT_MS),
  };
  const response = await fetch(path, options).catch(() => undefined);
  if (response?.ok) return response;
  const status = await response?.json().catch(() => undefined); // a proxy's error is not JSON
  throw new ApiError(status?.code ?? "UNAVAILABLE", status?.message ?? "The manager cannot be reached.");
}
