/** What is shown while data or code are on their way. */
import type { ComponentChildren, ComponentType } from "preact";
import { useErrorBoundary, useLayoutEffect, useState } from "preact/hooks";
import type { Reading } from "@/api/hooks";
import { cluster } from "@/api/overview";
import { connected } from "@/api/socket";
import { Button } from "./buttons";
import { ErrorNotice, errorText, Notice } from "./notices";

/** The nonce for libraries that add style elements. */
export const cspNonce = document.querySelector<HTMLMetaElement>("meta[property=csp-nonce]")?.nonce ?? "";

/** The components that Lazy has fetched, by their `load`. */
const fetched = new WeakMap<object, unknown>();

export function Spinner({ label = connected.value ? "Loading" : "Waiting for the connection" }: { label?: string }) {
  return (
    <div class="spinner" role="status">
      {label}…
    </div>
  );
}

/** The data of a reading as `children` renders them, below its error if it has one. */
export function Loaded<T>({ reading, children }: { reading: Reading<T>; children: (data: T) => ComponentChildren }) {
  const { data, error } = reading;
  if (data === undefined && !error) return <Spinner />;
  return (
    <>
      {error?.isTransient && cluster.value?.staleSince ? (
        <Notice>
          These details need the quorum. The <a href="/">cluster page</a> shows what was last known.
        </Notice>
      ) : (
        <ErrorNotice error={error} />
      )}
      {data !== undefined && children(data)}
    </>
  );
}

/** A component whose code is fetched when it is first shown. `load` must be a constant. */
export function Lazy<Props extends object>({
  load,
  props,
}: {
  load: () => Promise<ComponentType<Props>>;
  props: Props;
}) {
  const [outcome, setOutcome] = useState<"fetched" | "failed">();
  const [bug] = useErrorBoundary((error) => reportError(error));
  const Component = fetched.get(load) as ComponentType<Props> | undefined;
  // A browser does not try a failed import again, so none is begun while the manager is away.
  const shouldFetch = !Component && connected.value;
  useLayoutEffect(() => {
    if (!shouldFetch) return;
    load()
      .then((component) => fetched.set(load, component))
      .then(
        () => setOutcome("fetched"),
        () => setOutcome("failed"),
      );
  }, [load, shouldFetch]);
  if (outcome === "failed" || bug) {
    return (
      <Notice
        tone="error"
        title="This view cannot be shown"
        actions={<Button onClick={() => location.reload()}>Reload</Button>}
      >
        {bug ? errorText(bug) : "Its code could not be fetched: the manager was out of reach, or has been upgraded."}
      </Notice>
    );
  }
  return Component ? <Component {...props} /> : <Spinner />;
}
