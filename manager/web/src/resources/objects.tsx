/** What the pages of volumes, networks, secrets and configs show of every object. */
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { Control } from "@proto/control_pb";
import { ObjectKind } from "@proto/objects_pb";
import type { Annotations, Meta } from "@proto/types_pb";
import type { ComponentChildren } from "preact";
import { type Reading, useQuery } from "@/api/hooks";
import { may } from "@/api/overview";
import { path } from "@/app/router";
import { Ago, type Column, Labels, Loaded, Page, ServiceLink } from "@/ui";

export interface StoredObject {
  id: string;
  meta?: Meta;
  spec?: { annotations?: Annotations; shownName?: string };
  shownName?: string;
}

/** Returns the names of the services that use an object; undefined while they are not known. */
export type ServicesOf = (object: StoredObject) => string[] | undefined;

const SERVICES_IN_A_ROW = 3;

export function nameOf(object: StoredObject): string {
  return object.spec?.annotations?.name ?? "";
}

/** The name for people: of an anonymous volume and its backups, the service and path. */
export function shownNameOf(object: StoredObject): string {
  return object.shownName || object.spec?.shownName || nameOf(object);
}

/** Follow which services use the objects of a kind. */
export function useServicesOf(kind: ObjectKind): ServicesOf {
  const method = Control.method.listUses;
  const { data } = useQuery(method, may(method) ? {} : undefined, [ObjectKind.SERVICE, kind]);
  return (object) => data && (data.uses[object.id]?.services ?? []);
}

/** Links to services; with `few`, to the first ones only. */
export function ServiceLinks({ names, few }: { names?: string[]; few?: boolean }) {
  if (!names?.length) return <span class="muted">{names ? "No service" : "–"}</span>;
  const shown = few ? names.slice(0, SERVICES_IN_A_ROW) : names;
  return (
    <span class="row">
      {shown.map((name) => (
        <ServiceLink key={name} name={name} />
      ))}
      {shown.length < names.length && <span class="muted">and {names.length - shown.length} more</span>}
    </span>
  );
}

/** Return the column that links to the objects' pages below `section`. */
export function nameColumn(section: string): Column<StoredObject> {
  return {
    title: "Name",
    value: shownNameOf,
    cell: (object) => <a href={path(section, nameOf(object))}>{shownNameOf(object)}</a>,
  };
}

export function usedByColumn(servicesOf: ServicesOf): Column<StoredObject> {
  return {
    title: "Used by",
    value: (object) => servicesOf(object)?.join(" ") ?? "",
    cell: (object) => <ServiceLinks few names={servicesOf(object)} />,
  };
}

export function timeColumn(title: string, time: "createdAt" | "updatedAt"): Column<StoredObject> {
  return {
    title,
    value: ({ meta }) => Number(meta?.[time]?.seconds ?? 0),
    cell: ({ meta }) => <Ago at={meta?.[time]} />,
  };
}

/** Return the column of a time in seconds since 1970, where 0 is none. */
export function secondsColumn<Row>(title: string, seconds: (row: Row) => bigint | undefined): Column<Row> {
  const value = (row: Row) => Number(seconds(row) ?? 0);
  return { title, value, cell: (row) => <Ago at={value(row) ? timestampFromMs(1000 * value(row)) : undefined} /> };
}

/** Return the facts that end the details of every object. */
export function commonFacts({ id, meta, spec }: StoredObject): Record<string, ComponentChildren> {
  return {
    Labels: <Labels labels={spec?.annotations?.labels} />,
    Created: <Ago at={meta?.createdAt} />,
    ID: <code>{id}</code>,
  };
}

/** The page of an object that is still being read, or cannot be. */
export function PendingPage({
  reading,
  ...page
}: {
  title: string;
  parents: [string, string][];
  reading: Reading<unknown>;
}) {
  return (
    <Page {...page}>
      <Loaded reading={reading}>{() => null}</Loaded>
    </Page>
  );
}
