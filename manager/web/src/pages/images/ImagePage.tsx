import { Images } from "@proto/images_pb";
import { Trash2 } from "lucide-preact";
import { may } from "@/api/overview";
import { navigate } from "@/app/router";
import type { PageProps } from "@/app/routes";
import {
  Ago,
  Card,
  type Column,
  compareNames,
  DialogButton,
  Empty,
  Facts,
  formatBytes,
  Loaded,
  NodeLink,
  Notice,
  Page,
  Table,
} from "@/ui";
import { type Copy, type ImageRow, rowsOf, SilentNodes, Users, useImages } from "./listing";
import { RemoveDialog } from "./removal";

const COLUMNS: Column<Copy>[] = [
  { title: "Node", value: ({ node }) => node.node, cell: ({ node }) => <NodeLink id={node.nodeId} /> },
  { title: "Containers", value: ({ image }) => (image.hasContainers ? "yes" : "none") },
  { title: "Put there", value: ({ image }) => (image.isManaged ? "by the cluster" : "by hand") },
  {
    title: "Free disk",
    kind: "number",
    cell: ({ node }) => (node.disk?.sizeBytes ? formatBytes(node.disk.freeBytes) : "–"),
  },
];

export function ImagePage({ name }: PageProps) {
  const { reading } = useImages();
  const rows = rowsOf(reading.data ?? []).filter((row) => row.name === name);
  const actions = rows.length > 0 && may(Images.method.removeImages) && (
    <DialogButton label="Remove" kind="danger" icon={Trash2}>
      {(close) => <RemoveDialog name={name} onRemoved={() => navigate("/images", { replace: true })} onClose={close} />}
    </DialogButton>
  );
  return (
    <Page title={name} parents={[["Images", "/images"]]} actions={actions}>
      <Loaded reading={reading}>{(answers) => <SilentNodes nodes={answers} />}</Loaded>
      {reading.done && rows.length === 0 && <Empty title="No node lists an image of this name" />}
      {rows.length > 1 && <Notice>The nodes list {rows.length} different IDs under this name.</Notice>}
      {rows.map((row) => (
        <ImageDetails key={row.key} row={row} />
      ))}
    </Page>
  );
}

function ImageDetails({ row: { name, image, copies } }: { row: ImageRow }) {
  const otherNames = new Set(copies.flatMap((copy) => [...copy.image.shownNames, ...copy.image.digests]));
  otherNames.delete(name);
  const facts = {
    "Used by": <Users copies={copies} />,
    Size: formatBytes(image.sizeBytes),
    Built: <Ago at={image.createdAt} />,
    "Other names": otherNames.size > 0 && <code>{[...otherNames].join(", ")}</code>,
    ID: <code>{image.id}</code>,
  };
  const byNode = [...copies].sort((left, right) => compareNames(left.node.node, right.node.node));
  return (
    <div class="columns">
      <Card title="Details">
        <Facts facts={facts} />
      </Card>
      <Card title="Nodes">
        <Table label="Nodes" rows={byNode} rowKey={({ node }) => node.nodeId} columns={COLUMNS} />
      </Card>
    </div>
  );
}
