import type * as Pg from "pg";
import type { Clock } from "../../base/clock.ts";
import { packageRequire } from "../../base/package-folder.ts";
import { limitSilence } from "../../base/silence.ts";
import { StoreRefusedError } from "../store-errors.ts";

/** Longest wait for a connection, and for most answers. After that the server counts as away. */
export const TRY_MS = 3_000;

/** A statement with its parameters. Buffers are sent as they are, in the binary format. */
export interface Statement {
  readonly text: string;
  readonly values?: (string | number | boolean | Buffer | null)[];
}

/** The columns of a row, as text. */
export type Row = readonly (string | null)[];

/** Everything stays text, whatever parsers the application has set for `pg`. */
const AS_TEXT = { getTypeParser: () => (text: string) => text } as Pg.CustomTypesConfig;

/** What `pg` has, although its types do not say so. */
type Client = Pg.Client & { readonly processID: number; ref(): void; unref(): void };

/** @throws StoreRefusedError (`STORE_REFUSED`) when `pg` is not installed. */
export function loadPg(): typeof Pg {
  // Not imported, because bundlers would fail for all who have not installed it.
  const load = packageRequire();
  try {
    load.resolve("pg");
  } catch (cause) {
    const text =
      "A postgres: store needs the package pg, which is not installed. Run: npm install pg";
    throw new StoreRefusedError(text, { cause });
  }
  return load("pg") as typeof Pg;
}

/**
 * One connection, which runs one statement at a time and keeps the process alive only meanwhile.
 * It has no state on the server, not even a prepared statement, so a pooler may stand in between.
 */
export class Connection {
  readonly #client: Client;
  readonly #clock: Clock;

  private constructor(client: Client, clock: Clock) {
    this.#client = client;
    this.#clock = clock;
  }

  /** `onEnd` is called when an open connection fails or ends. @throws what `pg` throws. */
  static async open(url: string, clock: Clock, onEnd: () => void): Promise<Connection> {
    const client = new (loadPg().Client)({
      connectionString: url,
      fallback_application_name: "etask",
      connectionTimeoutMillis: TRY_MS,
      keepAlive: true,
      keepAliveInitialDelayMillis: 10_000,
      types: AS_TEXT,
    }) as Client;
    const connection = new Connection(client, clock);
    client.on("error", () => {});
    await client.connect().catch((error: unknown) => {
      connection.close();
      throw error;
    });
    client.on("error", onEnd).on("end", onEnd).unref();
    return connection;
  }

  /** Runs a statement; gives up after `ms`. @throws what `pg` throws. */
  run({ text, values = [] }: Statement, ms: number = TRY_MS): Promise<Row[]> {
    const client = this.#client;
    return new Promise((resolve, reject) => {
      const late = () => reject(new Error(`no answer within ${ms} ms`));
      const cancel = limitSilence(this.#clock, { ms }, late);
      client.ref();
      client.query({ text, values, rowMode: "array" }, (error, result) => {
        cancel();
        client.unref();
        if (error) reject(error);
        else resolve(result.rows);
      });
    });
  }

  /** Whether the other end is the server itself: a pooler announces a process id of its own. */
  async isDirect(): Promise<boolean> {
    const [row] = await this.run({ text: "select pg_backend_pid()" });
    return Number(row?.[0]) === this.#client.processID;
  }

  /** Calls `hear` with the payload of each notification of the channel. */
  async listen(channel: string, hear: (payload: string) => void): Promise<void> {
    this.#client.on("notification", ({ payload = "" }) => hear(payload));
    await this.run({ text: `listen ${this.#client.escapeIdentifier(channel)}` });
  }

  /** Does not wait, because a server that is away never confirms it. */
  close(): void {
    this.#client.end().catch(() => {});
    this.#client.unref();
  }
}
