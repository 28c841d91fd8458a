/** Text that is shown exactly, to be copied or saved. */
import { type DescMessage, type MessageShape, toJsonString } from "@bufbuild/protobuf";
import { Check, Copy } from "lucide-preact";
import { useState } from "preact/hooks";
import { IconButton } from "./buttons";

export function CodeBlock({ text }: { text: string }) {
  const [copied, setCopied] = useState<string>();
  const copy = () => navigator.clipboard.writeText(text).then(() => setCopied(text));
  return (
    <div class="code-block">
      <pre>{text}</pre>
      <IconButton icon={copied === text ? Check : Copy} label={copied === text ? "Copied" : "Copy"} onClick={copy} />
    </div>
  );
}

/** An object as JSON, with the API's field names. */
export function Inspect<Schema extends DescMessage>({
  schema,
  message,
}: {
  schema: Schema;
  message: MessageShape<Schema>;
}) {
  return <CodeBlock text={toJsonString(schema, message, { prettySpaces: 2, useProtoFieldName: true })} />;
}

/** Have the browser save a file. */
export function download(name: string, parts: BlobPart[]): void {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob(parts, { type: "application/octet-stream" }));
  link.download = name;
  link.click();
  URL.revokeObjectURL(link.href);
}
