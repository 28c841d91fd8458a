/** Secrets and configs share their pages. This is what differs between them. */
import { Control } from "@proto/control_pb";
import { type Config, ObjectKind, type Secret } from "@proto/objects_pb";
import type { Method } from "@/api/calls";
import { type Reading, useQuery } from "@/api/hooks";
import type { RemoveMethod } from "@/resources/RemoveButton";

const rpcs = Control.method;

type Either<Name extends keyof typeof rpcs> = Method<(typeof rpcs)[Name]["input"], (typeof rpcs)[Name]["output"]>;

export type DataObject = Secret | Config;

export interface DataKind {
  noun: string;
  title: string;
  summary: string;
  /** The text of the button that changes the content. */
  change: string;
  objectKind: ObjectKind;
  list: Either<"listSecrets" | "listConfigs">;
  get: Either<"getSecret" | "getConfig">;
  create: Either<"createSecret" | "createConfig">;
  update: Either<"updateSecret" | "updateConfig">;
  remove: RemoveMethod;
}

export const SECRETS: DataKind = {
  noun: "secret",
  title: "Secrets",
  summary: "Passwords and keys. Only the tasks that use one get its content.",
  change: "New version",
  objectKind: ObjectKind.SECRET,
  list: rpcs.listSecrets,
  get: rpcs.getSecret,
  create: rpcs.createSecret,
  update: rpcs.updateSecret,
  remove: rpcs.removeSecret,
};

export const CONFIGS: DataKind = {
  noun: "config",
  title: "Configs",
  summary: "Files that tasks get, on whichever node they run.",
  change: "Edit",
  objectKind: ObjectKind.CONFIG,
  list: rpcs.listConfigs,
  get: rpcs.getConfig,
  create: rpcs.createConfig,
  update: rpcs.updateConfig,
  remove: rpcs.removeConfig,
};

/** Follow the objects of a kind, with their earlier versions; with prefixes, those whose names begin so. */
export function useDataObjects(kind: DataKind, ...namePrefixes: string[]): Reading<DataObject[]> {
  const { data, error } = useQuery(kind.list, { filter: { namePrefixes } }, [kind.objectKind]);
  return { error, data: data && ("secrets" in data ? data.secrets : data.configs) };
}

/** Follow the object with this name or id. */
export function useDataObject(kind: DataKind, id: string): Reading<DataObject> {
  const { data, error } = useQuery(kind.get, { id }, [kind.objectKind]);
  return { error, data: data?.$typeName === "swarm.v1.GetSecretResponse" ? data.secret : data?.config };
}
