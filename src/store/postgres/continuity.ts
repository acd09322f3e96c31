/**
 * # Detecting that PostgreSQL has lost writes (`../epochs.ts`)
 *
 * A failover or restore can lose the newest writes. That happens only when the server is replaced,
 * and the SQL function `server()` (`sql/writing.ts`) then returns another identity. Before the
 * driver uses a new server, it *proves* it: it checks that the server has the highest revision that
 * this process has seen. The verdict is "kept", "lost" or "unknown".
 *
 * Every commit names the server that was proven last, and any other server refuses it. So detection
 * needs no round trip of its own, and does not depend on connections, which a pooler would hide.
 * Reads and periodic polls show the change too, because a new server's revisions jump ahead.
 *
 * The table `log` has a row for each revision, and compaction removes the oldest rows. So if the
 * row of the highest revision seen is missing, an older row proves a loss. Without an older row,
 * the verdict is "unknown".
 *
 * A transactional workflow step commits in the user's own transaction, and records that in a *step
 * row* outside of the store. That row has no revision, but is in the same write-ahead log. So the
 * next revision that this process writes *covers* it: a server with that revision has the row too.
 * Until then, the proof looks for the row itself. If the store's role may not read it, the row is
 * *in doubt*, which affects only the task attempt that has seen it.
 */
import { remember } from "../../base/collections/remember.ts";
import type { ProofVerdict } from "../epochs.ts";
import type { Revision } from "../store.ts";
import { hasSqlState } from "./failure.ts";
import type { Statements } from "./statements.ts";

const FORMER_LOCATIONS_MAX = 16;
const NO_PRIVILEGE = "42501";

/** What a proof has found. */
export interface Proof {
  readonly verdict: ProofVerdict;
  readonly server: string;
  readonly revision: Revision;
}

/** The SQL for the newest revision in the log up to `seen`, which {@link verdictOn} judges. */
export function newestUpToSql(s: string, seen: string): string {
  return `(select max(revision) from ${s}.log where revision <= ${seen})`;
}

/** Whether a server has the revision `seen`, given its answer to {@link newestUpToSql}. */
export function verdictOn(seen: Revision, answer: unknown): ProofVerdict {
  if (!answer) return "unknown";
  return Number(answer) < seen ? "lost" : "kept";
}

/** Proves that a server has what this process has seen on another. */
export class Continuity {
  /** How many rows of steps were ever left in doubt. */
  doubts = 0;
  readonly #statements: Statements;
  /** The quoted name of the schema. */
  readonly #schema: string;
  /** The rows of steps that no revision covers yet, each with what to call if it is in doubt. */
  readonly #stepRows = new Map<string, () => void>();
  /** The last few locations that the store has left; see {@link locationOf}. */
  readonly #formerLocations = new Map<string, true>();

  constructor(statements: Statements, s: string) {
    this.#statements = statements;
    this.#schema = s;
  }

  /**
   * Notes that an attempt has seen the step row `id` in the database at `location`. The row is
   * tracked only if that is the location of `server`, the server that was proven last. Returns
   * false if the row was seen on a server that the store has since left. See
   * `StoreUpkeep.sawStepRow`.
   */
  sawStepRow(server: string, location: string, id: string, onDoubt: () => void): boolean {
    if (location !== locationOf(server)) return !this.#formerLocations.has(location);
    this.#stepRows.set(id, onDoubt);
    return true;
  }

  /** The rows that the next commit will cover, if it changes anything. */
  get uncoveredRows(): readonly string[] | undefined {
    return this.#stepRows.size > 0 ? [...this.#stepRows.keys()] : undefined;
  }

  /** Stops tracking rows that a commit has covered, or that a proof has found. */
  covered(rows: readonly string[]): void {
    for (const id of rows) this.#stepRows.delete(id);
  }

  /** Notes that the store has left a server. The rows that no proof has found are in doubt. */
  left(server: string, { server: next, verdict }: Proof): void {
    // After any other verdict all attempts are ended anyway, so none needs to be told.
    const doubted = verdict === "kept" ? [...this.#stepRows.values()] : [];
    this.#stepRows.clear();
    this.doubts += doubted.length;
    for (const onDoubt of doubted) onDoubt();
    if (locationOf(server) === locationOf(next)) return;
    remember(this.#formerLocations, locationOf(server), true, FORMER_LOCATIONS_MAX);
  }

  /** Asks whether the store has `seen`, a revision of the server `known`. @throws StoreError */
  async prove(known: string, seen: Revision): Promise<Proof> {
    const s = this.#schema;
    const [server, newest, before] = await this.#statements.row({
      text: `select ${s}.server(), ${s}.readable(null), ${newestUpToSql(s, "$1")}`,
      values: [seen],
      columns: ["text", "integer", "integer?"],
    });
    const found = { server: String(server), revision: Number(newest) };
    const verdict = verdictOn(seen, before);
    // On the same server, a log that was compacted beyond `seen` is no reason for doubt.
    if (server === known) return { ...found, verdict: verdict === "lost" ? "lost" : "kept" };
    if (verdict === "kept" && (await this.#lacksStepRow())) return { ...found, verdict: "lost" };
    return { ...found, verdict };
  }

  /** Whether a row is proven to be missing. Those that it finds count as covered. */
  async #lacksStepRow(): Promise<boolean> {
    const ids = [...this.#stepRows.keys()];
    if (ids.length === 0) return false;
    try {
      const [exists] = await this.#statements.row({
        text: "select to_regclass('etask_transactions.steps') is not null",
        columns: ["boolean"],
      });
      if (exists !== "t") return true;
      const [count] = await this.#statements.row({
        text: `select count(*) from etask_transactions.steps
          where id = any($1::uuid[]) and state = 'done'`,
        values: [`{${ids.join()}}`],
        columns: ["integer"],
      });
      if (Number(count) < ids.length) return true;
    } catch (error) {
      if (hasSqlState(error, NO_PRIVILEGE)) return false;
      throw error;
    }
    this.covered(ids);
    // More may have been noted meanwhile.
    return this.#lacksStepRow();
  }
}

/**
 * A server's identity without its last segment. What remains is the *location*: the server's start
 * time and the database name. `LOCATION_SQL` in `sql/common.ts` gives the same.
 */
function locationOf(server: string): string {
  return server.slice(0, server.lastIndexOf("/"));
}
