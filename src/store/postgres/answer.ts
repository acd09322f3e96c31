/**
 * Validates the rows that PostgreSQL returns to the driver. Each statement declares a
 * {@link Shape}: the number of rows and the type of each column. Values arrive as text, and are
 * matched against a pattern for their type. Without this check, a misread column could report a
 * refused commit as applied.
 */
import type { Row } from "./execution.ts";

type ColumnType = "integer" | "integers" | "boolean" | "hex" | "text";

const PATTERNS: Readonly<Record<ColumnType, RegExp>> = {
  integer: /^-?\d+$/,
  integers: /^\{[\d,]*\}$/,
  boolean: /^[tf]$/,
  // Only the start, because there may be megabytes.
  hex: /^[\da-f]{2}/,
  text: /^/,
};

/** The type of a column; with `?` it may be null. */
export type Column = ColumnType | `${ColumnType}?`;

/** What a statement must return. */
export interface Shape {
  readonly columns: readonly Column[];
  /** Default: one row, or none if there are no columns. */
  readonly rowCount?: number;
}

/** Says how `rows` differ from `shape`, if they do. Shows no value, because it may be user data. */
export function mismatchOf(rows: readonly Row[], shape: Shape): string | undefined {
  const { columns, rowCount = Math.min(1, columns.length) } = shape;
  if (rows.length !== rowCount) return `${rows.length} rows instead of ${rowCount}`;
  for (const row of rows) {
    if (row.length !== columns.length) return `${row.length} columns instead of ${columns.length}`;
    const wrong = columns.findIndex((column, index) => !fits(row[index], column));
    if (wrong !== -1)
      return `column ${wrong + 1} is not of type ${typeOf(columns[wrong] as Column)}`;
  }
  return undefined;
}

function fits(value: unknown, column: Column): boolean {
  if (value === null) return column.endsWith("?");
  return typeof value === "string" && PATTERNS[typeOf(column)].test(value);
}

function typeOf(column: Column): ColumnType {
  return column.replace("?", "") as ColumnType;
}
