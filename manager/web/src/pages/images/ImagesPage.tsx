import { Images, type NodeImages } from "@proto/images_pb";
import { RefreshCw, Trash2 } from "lucide-preact";
import { may, nodes, services } from "@/api/overview";
import { path, queryParameter } from "@/app/router";
import {
  Ago,
  Button,
  byName,
  type Column,
  DialogButton,
  Empty,
  formatBytes,
  Loaded,
  Page,
  Select,
  Spinner,
  Table,
} from "@/ui";
import { firstFew, type ImageRow, rowsOf, SilentNodes, shortId, Users, useImages, usersOf } from "./listing";
import { CheckButton, NewerImages } from "./NewerImages";
import { PruneDialog } from "./removal";

const COLUMNS: Column<ImageRow>[] = [
  { title: "Name", value: ({ name }) => name, cell: ({ name }) => <a href={path("images", name)}>{name}</a> },
  {
    title: "ID",
    value: ({ image }) => shortId(image),
    cell: ({ image }) => <code class="nowrap">{shortId(image)}</code>,
  },
  { title: "Used by", value: ({ copies }) => usersOf(copies), cell: ({ copies }) => <Users few copies={copies} /> },
  {
    title: "Nodes",
    value: ({ copies }) => copies.length,
    cell: ({ copies }) => firstFew(copies.map(({ node }) => node.node)),
  },
  {
    title: "Size",
    kind: "number",
    value: ({ image }) => Number(image.sizeBytes),
    cell: ({ image }) => formatBytes(image.sizeBytes),
  },
  {
    title: "Built",
    value: ({ image }) => Number(image.createdAt?.seconds ?? 0),
    cell: ({ image }) => <Ago at={image.createdAt} />,
  },
];

export function ImagesPage() {
  const { reading, refresh } = useImages();
  const actions = (
    <>
      <Button icon={RefreshCw} onClick={refresh}>
        Refresh
      </Button>
      <CheckButton />
      {may(Images.method.removeImages) && (
        <DialogButton label="Prune" kind="danger" icon={Trash2}>
          {(close) => <PruneDialog onRemoved={refresh} onClose={close} />}
        </DialogButton>
      )}
    </>
  );
  return (
    <Page title="Images" summary="Sizes include the layers that images share." actions={actions}>
      <NewerImages rows={byName(services.value.values())} />
      <Loaded reading={reading}>{(answers) => <ImageTable answers={answers} />}</Loaded>
      {reading.data && !reading.done && <Spinner label="Waiting for more nodes" />}
    </Page>
  );
}

function ImageTable({ answers }: { answers: NodeImages[] }) {
  const [nodeId, setNodeId] = queryParameter("node");
  const chosen = answers.filter((answer) => !nodeId || answer.nodeId === nodeId);
  const disk = nodeId ? chosen[0]?.disk : undefined;
  const options = byName(nodes.value.values()).map(({ id, name }) => [id, name] as const);
  const toolbar = (
    <>
      <Select label="Node" value={nodeId} onChange={setNodeId} options={[["", "All nodes"], ...options]} />
      {disk && disk.sizeBytes > 0 && (
        <span class="muted">{`${formatBytes(disk.freeBytes)} of ${formatBytes(disk.sizeBytes)} free`}</span>
      )}
    </>
  );
  const empty = <Empty title="No images">A node gets an image when one of its tasks needs it.</Empty>;
  return (
    <>
      <SilentNodes nodes={chosen} />
      <Table
        filterable
        label="Images"
        rows={rowsOf(chosen)}
        rowKey={({ key }) => key}
        columns={COLUMNS}
        toolbar={toolbar}
        empty={empty}
      />
    </>
  );
}
