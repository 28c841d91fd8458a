import { sessionProblem } from "@/api/session";
import { Notice } from "@/ui";

export function LoginPage() {
  return (
    <main class="splash">
      <h1>Raftswarm</h1>
      <Notice>{sessionProblem.value || "You are not logged in."}</Notice>
    </main>
  );
}
