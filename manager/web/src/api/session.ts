/** Who is logged in. */
import { signal } from "@preact/signals";

export interface Session {
  /** Empty when no one is logged in. */
  user: string;
  /** Whether users can log in with a password. */
  password: boolean;
  /** The label of the identity provider; empty when there is none. */
  oidc: string;
}

const RETRY_MS = 2000;

/** Undefined until the manager has answered. */
export const session = signal<Session>();
/** Why the session has ended, or why the manager cannot tell yet whether there is one. */
export const sessionProblem = signal("");

/** Ask the manager who is logged in, until it answers. */
export async function loadSession(): Promise<void> {
  try {
    const response = await fetch("/auth/session");
    const answer = await response.json();
    sessionProblem.value = response.ok ? "" : answer.message;
    if (response.ok) {
      session.value = answer;
      return;
    }
  } catch {
    sessionProblem.value = "The manager cannot be reached.";
  }
  setTimeout(loadSession, RETRY_MS);
}

/** Note that the manager has ended the session. */
export function endSession(reason: string): void {
  sessionProblem.value = reason;
  if (session.value) session.value = { ...session.value, user: "" };
}

/** End the session on all managers. */
export async function logOut(): Promise<void> {
  const response = await fetch("/auth/logout", { method: "POST" });
  if (!response.ok) throw new Error((await response.json()).message);
  location.assign("/");
}

/** Return the subprotocols with which the socket is opened. */
export function socketProtocols(): string[] {
  return ["raftswarm"];
}
