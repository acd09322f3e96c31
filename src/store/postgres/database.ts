import type { KeyRange } from "../range.ts";
import type { Revision } from "../store.ts";
import type { Row } from "./connection.ts";
import { sqlStateOf } from "./failure.ts";
import type { Pool, SqlRequest } from "./pool.ts";
import { RAISED } from "./sql/common.ts";
import { membersIn } from "./wire.ts";

/** No key is in this range. */
const NOWHERE: KeyRange = { start: "", end: "" };

/** The answer of the procedure `tend`. */
export interface Tended {
  /** The inbox has further rows in the range. */
  readonly more: boolean;
  /** Those of the given transactions that had not ended before the inbox was read. */
  readonly open: readonly string[];
  readonly server: string;
  /** Time until the next lease expires, unless it is renewed. */
  readonly expiryMs: number;
}

/** The schema of a store, and what its answers have shown so far. */
export class Database {
  readonly pool: Pool;
  /** The quoted name of the schema. */
  readonly s: string;
  /** The server that answered the last tick; see `server()` in `sql/writing.ts`. */
  server = "";
  /** The highest revision that any answer had. */
  seen: Revision = 0;
  /** Called before `seen` rises. */
  onRevision: (revision: Revision) => void = () => {};

  constructor(pool: Pool, s: string) {
    this.pool = pool;
    this.s = s;
  }

  /** Notes the revision in a column, and returns it. */
  note(column: string | null | undefined): Revision {
    const revision = Number(column);
    if (revision > this.seen) {
      this.onRevision(revision);
      this.seen = revision;
    }
    return revision;
  }

  /** Runs a reading function. A server that has not written a revision yet must do that first. */
  async read(request: SqlRequest): Promise<Row[]> {
    try {
      return await this.pool.rows(request);
    } catch (error) {
      if (sqlStateOf((error as Error).cause) !== RAISED.otherServer) throw error;
      await this.tend();
      return this.pool.rows(request);
    }
  }

  /** Ends expired leases, and takes in some of the deposits of a range. */
  async tend(
    range: KeyRange = NOWHERE,
    asked: readonly string[] = [],
    isOnce = false,
  ): Promise<Tended> {
    const [revision, more, open, server, expiry] = await this.pool.row({
      text: `call ${this.s}.tend($1, $2, $3, null, null, null, null, null)`,
      values: [Buffer.from(range.start), Buffer.from(range.end), `{${asked.join()}}`],
      isOnce,
    });
    this.server = String(server);
    this.note(revision);
    const expiryMs = Number(expiry ?? Number.POSITIVE_INFINITY);
    return { more: more === "t", open: membersIn(open), server: this.server, expiryMs };
  }
}
