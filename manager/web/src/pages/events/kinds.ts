import { type ObjectKind, ObjectKindSchema } from "@proto/objects_pb";

/** The kinds of objects by their nouns. */
export const KINDS = new Map<string, ObjectKind>(
  ObjectKindSchema.values.filter((kind) => kind.number).map((kind) => [kind.localName.toLowerCase(), kind.number]),
);
