import { Plus, X } from "lucide-preact";
import type { ComponentChildren } from "preact";
import { Button, IconButton } from "@/ui";
import "./users.css";

interface RowsFieldProps<Row> {
  /** What one row is: "role". */
  noun: string;
  rows: Row[];
  blank: Row;
  onChange: (rows: Row[]) => void;
  /** Renders the inputs of one row. */
  children: (row: Row, change: (part: Partial<Row>) => void) => ComponentChildren;
}

/** A list in a form, to which the user adds rows. */
export function RowsField<Row>({ noun, rows, blank, onChange, children }: RowsFieldProps<Row>) {
  const replace = (index: number, ...replacement: Row[]) =>
    onChange([...rows.slice(0, index), ...replacement, ...rows.slice(index + 1)]);
  return (
    <>
      {rows.map((row, index) => (
        <div key={index} class="access-row">
          {children(row, (part) => replace(index, { ...row, ...part }))}
          <IconButton icon={X} label={`Remove ${noun} ${index + 1}`} onClick={() => replace(index)} />
        </div>
      ))}
      <div>
        <Button small icon={Plus} onClick={() => onChange([...rows, blank])}>
          Add {noun}
        </Button>
      </div>
    </>
  );
}
