/** The images that the nodes list, by name. */
import { type Image, Images, type NodeImages } from "@proto/images_pb";
import { useState } from "preact/hooks";
import { ServiceLinks } from "@/resources/objects";
import { useAnswers } from "@/resources/useAnswers";
import { byName, compareNames, Notice } from "@/ui";

/** One image under one name. A name that stands for different images on different nodes has a row for each. */
export interface ImageRow {
  key: string;
  name: string;
  image: Image;
  copies: Copy[];
}

export interface Copy {
  node: NodeImages;
  image: Image;
}

const FEW = 4;

/** Ask all nodes for their images. That is too much work for every change, so only `refresh` asks again. */
export function useImages() {
  const [round, setRound] = useState(0);
  return { reading: useAnswers(Images.method.listImages, {}, round), refresh: () => setRound((last) => last + 1) };
}

export function rowsOf(nodes: NodeImages[]): ImageRow[] {
  const rows = new Map<string, ImageRow>();
  for (const { node, image } of nodes.flatMap((node) => node.images.map((image) => ({ node, image })))) {
    for (const name of image.shownNames) {
      const key = `${name} ${image.id}`;
      const row = rows.get(key) ?? { key, name, image, copies: [] };
      row.copies.push({ node, image });
      rows.set(key, row);
    }
  }
  return byName(rows.values());
}

export function shortId({ id }: Image): string {
  return id.replace("sha256:", "").slice(0, 12);
}

/** Format names as "n1, n2, n3, n4 and 7 more". */
export function firstFew(names: string[]): string {
  const sorted = [...new Set(names)].sort(compareNames);
  return sorted.slice(0, FEW).join(", ") + (sorted.length > FEW ? ` and ${sorted.length - FEW} more` : "");
}

function servicesOf(copies: Copy[]): string[] {
  return [...new Set(copies.flatMap(({ image }) => image.services))];
}

/** Say in words what needs these copies of an image. */
export function usersOf(copies: Copy[]): string {
  if (servicesOf(copies).length > 0) return servicesOf(copies).join(" ");
  if (copies.some(({ image }) => image.isKept)) return "Kept for a rollback";
  return copies.some(({ image }) => image.hasContainers) ? "A container" : "Unused";
}

export function Users({ copies, few }: { copies: Copy[]; few?: boolean }) {
  const services = servicesOf(copies);
  return services.length > 0 ? (
    <ServiceLinks few={few} names={services} />
  ) : (
    <span class="muted">{usersOf(copies)}</span>
  );
}

export function SilentNodes({ nodes }: { nodes: NodeImages[] }) {
  const silent = nodes.filter((node) => node.problem);
  if (!silent[0]) return null;
  return (
    <Notice tone="warning" title={`The images of ${firstFew(silent.map(({ node }) => node))} are not shown`}>
      {silent[0].node}: {silent[0].problem}
    </Notice>
  );
}
