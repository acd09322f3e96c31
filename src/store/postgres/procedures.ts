/** Builds the statements that call the store's SQL procedures. */
import type { Shape } from "./answer.ts";

/** A way to call a procedure that writes. Its last parameter or first column must be a `bigint`. */
export interface Procedure extends Shape {
  readonly name: "commit" | "tend" | "revoke";
  readonly parameters: number;
  readonly isCommit?: boolean;
  /** For a placeholder such as `$3`: builds the SQL that is sent in its place. */
  readonly computed?: Readonly<Record<string, (placeholder: string, s: string) => string>>;
}

/** The statement that calls a procedure, with and without the role's `statement_timeout`. */
export type CallTexts = Readonly<Record<"timed" | "untimed", string>>;

/**
 * The calls for the quoted schema `s`. PostgreSQL needs an ignored argument for each output column.
 * A parameter of the type `untimed` switches the timeout off (`sql/publishing.ts`). So with two
 * parameters and three columns, the call is `call s.name($1, $2, $3::s.untimed, null, null)`.
 */
export function callTexts(s: string, procedure: Procedure): CallTexts {
  const { name, parameters, columns, computed } = procedure;
  const list = Array.from({ length: parameters + Math.min(1, columns.length) }, (_, index) => {
    const placeholder = `$${index + 1}`;
    return computed?.[placeholder]?.(placeholder, s) ?? placeholder;
  });
  const nulls = ", null".repeat(Math.max(0, columns.length - 1));
  const textWith = (type: string) => `call ${s}.${name}(${list.join(", ")}::${type}${nulls})`;
  return { timed: textWith("bigint"), untimed: textWith(`${s}.untimed`) };
}
