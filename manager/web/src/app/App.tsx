import { cluster, overviewError } from "@/api/overview";
import { logOut, session, sessionProblem } from "@/api/session";
import { LoginPage } from "@/pages/login/LoginPage";
import { Button, Empty, ErrorNotice, Lazy, Notice, Page, Spinner, Toasts } from "@/ui";
import { ClusterNotices } from "./ClusterNotices";
import { ConnectionNotice } from "./ConnectionNotice";
import { address } from "./router";
import { findRoute } from "./routes";
import { Sidebar } from "./Sidebar";

export function App() {
  if (!session.value) return <Starting />;
  if (!session.value.user || address.value.pathname === "/login") return <LoginPage />;
  if (!cluster.value) return <Starting />;
  return (
    <div class="app">
      <a class="skip-link" href="#content">
        Skip to the content
      </a>
      <Sidebar />
      <main id="content" tabIndex={-1}>
        <ConnectionNotice />
        <ClusterNotices />
        <CurrentPage />
        <Toasts />
      </main>
    </div>
  );
}

function CurrentPage() {
  const found = findRoute(address.value.pathname);
  if (!found) {
    return (
      <Page title="Not found">
        <Empty title="There is no page at this address">
          <a href="/">Show the cluster</a>
        </Empty>
      </Page>
    );
  }
  return <Lazy key={found.route.pattern + found.props.name} load={found.route.load} props={found.props} />;
}

function Starting() {
  const error = overviewError.value;
  return (
    <main class="splash">
      <h1>Raftswarm</h1>
      {sessionProblem.value && <Notice tone="warning">{sessionProblem.value}</Notice>}
      <ErrorNotice error={error} />
      {error && !error.isTransient ? <Button onClick={logOut}>Log out</Button> : <Spinner label="Connecting" />}
      <Toasts />
    </main>
  );
}
