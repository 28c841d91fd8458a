/** What is shown while data or code are on their way. */
import type { ComponentChildren, ComponentType } from "preact";
import { useErrorBoundary, useLayoutEffect, useState } from "preact/hooks";
import type { Reading } from "@/api/hooks";
import { connected } from "@/api/socket";
import { Button } from "./buttons";
import { ErrorNotice, errorText, Notice } from "./notices";

/** The nonce for libraries that add style elements. */
export const cspNonce = document.querySelector<HTMLMetaElement>("meta[property=csp-nonce]")?.nonce ?? "";

export function Spinner({ label = "Loading" }: { label?: string }) {
  return (
    <div class="spinner" role="status">
      {label}…
    </div>
  );
}

/** The data of a reading as `children` renders them, below its error if it has one. */
export function Loaded<T>({ reading, children }: { reading: Reading<T>; children: (data: T) => ComponentChildren }) {
  const { data, error } = reading;
  if (data === undefined && !error)
    return <Spinner label={connected.value ? "Loading" : "Waiting for the connection"} />;
  return (
    <>
      <ErrorNotice error={error} />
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
  const [{ Component, hasFailed }, setCode] = useState<{ Component?: ComponentType<Props>; hasFailed?: boolean }>({});
  const [bug] = useErrorBoundary(reportError);
  useLayoutEffect(() => {
    load().then(
      (loaded) => setCode({ Component: loaded }),
      () => setCode({ hasFailed: true }),
    );
  }, [load]);
  if (hasFailed || bug) {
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
