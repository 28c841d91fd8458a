import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { queryParameter } from "@/app/router";
import { Button } from "./buttons";
import { FilterField } from "./fields";
import { compareNames } from "./format";
import { Empty } from "./layout";

export interface Column<Row> {
  title: string;
  /** What the column is sorted and filtered by, and what it shows if it has no `cell`. */
  value?: (row: Row) => string | number;
  cell?: (row: Row) => ComponentChildren;
  /** Numbers and actions stand at the right; the title of actions is for screen readers only. */
  kind?: "number" | "actions";
}

interface TableProps<Row> {
  /** What the rows are: "Volumes". */
  label: string;
  /** In the order that they have until the user sorts them. */
  rows: readonly Row[];
  rowKey: (row: Row) => string;
  columns: (Column<Row> | false)[];
  /** Adds a filter, which is kept in the address. For one table of a page. */
  filterable?: boolean;
  /** More controls, next to the filter. */
  toolbar?: ComponentChildren;
  /** An Empty, for when there are no rows. */
  empty?: ComponentChildren;
}

interface Order {
  title: string;
  descending: boolean;
}

const ROWS_AT_A_TIME = 100;

/** A table that can be sorted and filtered. On a phone each row becomes a list of its cells. */
export function Table<Row>({ label, rows, rowKey, filterable, toolbar, empty, ...props }: TableProps<Row>) {
  const [filter, setFilter] = queryParameter("filter");
  const [order, setOrder] = useState<Order>();
  const [limit, setLimit] = useState(ROWS_AT_A_TIME);
  const columns = props.columns.filter((column) => column !== false);
  const matching = sorted(filterable ? filtered(rows, columns, filter) : rows, columns, order);
  const hasFilter = filterable && rows.length > 0;
  return (
    <div class="table">
      {(hasFilter || toolbar) && (
        <div class="toolbar">
          {hasFilter && <FilterField label={`Filter ${label.toLowerCase()}`} value={filter} onChange={setFilter} />}
          {toolbar}
        </div>
      )}
      {rows.length === 0 && (empty ?? <Empty title={`No ${label.toLowerCase()}`} />)}
      {rows.length > 0 && matching.length === 0 && <Empty title="Nothing matches the filter" />}
      {matching.length > 0 && (
        <table aria-label={label}>
          <thead>
            <tr>
              {columns.map((column) => (
                <Heading key={column.title} column={column} order={order} onSort={setOrder} />
              ))}
            </tr>
          </thead>
          <tbody>
            {matching.slice(0, limit).map((row) => (
              <tr key={rowKey(row)}>
                {columns.map(({ title, kind, cell, value }) => (
                  <td key={title} data-title={title} data-kind={kind}>
                    <div>{(cell ?? value)?.(row)}</div>
                  </td>
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      )}
      {matching.length > limit && (
        <div class="toolbar">
          <span class="muted">
            {limit} of {matching.length}
          </span>
          <Button small onClick={() => setLimit(limit + ROWS_AT_A_TIME)}>
            Show more
          </Button>
        </div>
      )}
    </div>
  );
}

function Heading<Row>({
  column,
  order,
  onSort,
}: {
  column: Column<Row>;
  order?: Order;
  onSort: (order: Order) => void;
}) {
  const { title, kind, value } = column;
  const isSorted = order?.title === title;
  const direction = order?.descending ? "descending" : "ascending";
  return (
    <th scope="col" data-kind={kind} aria-sort={isSorted ? direction : undefined}>
      {value ? (
        <button type="button" onClick={() => onSort({ title, descending: isSorted && !order.descending })}>
          {title}
        </button>
      ) : (
        <span class={kind === "actions" ? "visually-hidden" : undefined}>{title}</span>
      )}
    </th>
  );
}

function filtered<Row>(rows: readonly Row[], columns: Column<Row>[], filter: string): readonly Row[] {
  const words = filter.toLowerCase().split(/\s+/).filter(Boolean);
  if (words.length === 0) return rows;
  return rows.filter((row) => {
    const texts = columns.map((column) => column.value?.(row)).filter((value) => typeof value === "string");
    const text = texts.join(" ").toLowerCase();
    return words.every((word) => text.includes(word));
  });
}

function sorted<Row>(rows: readonly Row[], columns: Column<Row>[], order?: Order): readonly Row[] {
  const value = columns.find((column) => column.title === order?.title)?.value;
  if (!value) return rows;
  const sign = order?.descending ? -1 : 1;
  return [...rows].sort((left, right) => sign * compare(value(left), value(right)));
}

function compare(left: string | number, right: string | number): number {
  return typeof left === "number" && typeof right === "number" ? left - right : compareNames(`${left}`, `${right}`);
}
