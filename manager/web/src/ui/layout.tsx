/** The parts that give a page its structure. */
import { type ComponentChildren, Fragment } from "preact";
import { useEffect } from "preact/hooks";

interface PageLayout {
  title: string;
  /** The pages above this one, each a text and a path. */
  parents?: [string, string][];
  /** Next to the title. */
  status?: ComponentChildren;
  /** Below the title. */
  summary?: ComponentChildren;
  actions?: ComponentChildren;
  children?: ComponentChildren;
}

export function Page({ title, parents, status, summary, actions, children }: PageLayout) {
  useEffect(() => {
    document.title = `${title} · Raftswarm`;
  }, [title]);
  return (
    <div class="page">
      <div class="page-head">
        <div>
          {parents && (
            <nav class="breadcrumbs" aria-label="Breadcrumbs">
              {parents.map(([text, href]) => (
                <a key={href} href={href}>
                  {text}
                </a>
              ))}
            </nav>
          )}
          <div class="row">
            <h1>{title}</h1>
            {status}
          </div>
          {summary && <div class="muted">{summary}</div>}
        </div>
        {actions && <div class="row">{actions}</div>}
      </div>
      {children}
    </div>
  );
}

/** Links to the views below `base`, each a path segment and a text. The first view's segment is empty. */
export function Tabs({ base, current, tabs }: { base: string; current: string; tabs: ([string, string] | false)[] }) {
  return (
    <nav class="tabs" aria-label="Views">
      {tabs
        .filter((tab) => tab !== false)
        .map(([segment, text]) => (
          <a
            key={segment}
            href={segment ? `${base}/${segment}` : base}
            aria-current={segment === current ? "page" : undefined}
          >
            {text}
          </a>
        ))}
    </nav>
  );
}

/** A framed part of a page. A Table that is its child reaches to its edges. */
export function Card({
  title,
  actions,
  children,
}: {
  title?: string;
  actions?: ComponentChildren;
  children: ComponentChildren;
}) {
  return (
    <section class="card">
      {title && (
        <div class="card-head">
          <h2>{title}</h2>
          {actions && <div class="row">{actions}</div>}
        </div>
      )}
      {children}
    </section>
  );
}

/** Names with their values. Those without a value are left out. */
export function Facts({ facts }: { facts: Record<string, ComponentChildren> }) {
  const given = Object.entries(facts).filter(([, value]) => value || value === 0);
  return (
    <dl class="facts">
      {given.map(([name, value]) => (
        <Fragment key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </Fragment>
      ))}
    </dl>
  );
}

/** Stands where there is nothing to show; the children say how to get something. */
export function Empty({ title, children }: { title: string; children?: ComponentChildren }) {
  return (
    <div class="empty">
      <strong>{title}</strong>
      {children && <div>{children}</div>}
    </div>
  );
}
