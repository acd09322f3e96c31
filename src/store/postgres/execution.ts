import type * as Pg from "pg";

/** The columns of a row, as text. */
export type Row = readonly (string | null)[];

/** The value of a parameter. Buffers are sent as they are, in the binary format. */
export type Parameter = string | number | boolean | Buffer | null;

/** A statement that a connection has prepared. */
export interface PreparedStatement {
  readonly name: string;
  readonly text: string;
}

type Callback = (error: Error | undefined, result: { readonly rows: Row[] }) => void;

/**
 * One run of a statement that the connection has already prepared. Pass it to `client.query`: it
 * implements the interface that `pg` has for custom queries. `pg` calls `submit` to send it, and
 * then the `handle…` methods with the server's messages.
 *
 * It replaces the `Query` of `pg`, which requests and parses a description of the columns on each
 * run. We need no description, because all columns stay text.
 */
export class Execution implements Pg.Submittable {
  /** Libraries that trace `pg` read these three. */
  readonly name: string;
  readonly text: string;
  readonly values: Parameter[];
  /** Set by `client.query`, so that those libraries see the end of the statement too. */
  callback: Callback | undefined;
  readonly #rows: Row[] = [];

  constructor({ name, text }: PreparedStatement, values: Parameter[]) {
    this.name = name;
    this.text = text;
    this.values = values;
  }

  submit(connection: Pg.Connection): void {
    const bound = { statement: this.name, values: this.values, valueMapper: toWireValue };
    // Corked, so that the three protocol messages leave in one write.
    connection.stream.cork();
    try {
      connection.bind(bound as Pg.BindConfig, false);
      connection.execute(null, false);
      connection.sync();
    } finally {
      connection.stream.uncork();
    }
  }

  handleDataRow({ fields }: { readonly fields: Row }): void {
    this.#rows.push(fields);
  }

  handleCommandComplete(): void {}

  handleError(error: Error): void {
    this.callback?.(error, { rows: [] });
  }

  handleReadyForQuery(): void {
    this.callback?.(undefined, { rows: this.#rows });
  }
}

function toWireValue(value: Parameter): string | Buffer | null {
  return typeof value === "object" ? value : String(value);
}
