/**
 * A transactional workflow step commits in the user's own transaction, and records that in a *step
 * row* of the table `etask_transactions.steps`. A failover can lose that row, but it has no
 * revision by which the check for lost writes (`continuity.ts`) would notice. So it is tracked:
 *
 * - The next revision that this process writes ends the tracking. It follows the row in the
 *   write-ahead log, so a server with that revision has the row too.
 * - If the server changes before that, the check looks for the row itself.
 * - If the store's role may not read it, the row is *in doubt*, and its attempt is told.
 */
import { remember } from "../../base/collections/remember.ts";
import type { ProofVerdict } from "../epochs.ts";
import { hasSqlState, NO_PRIVILEGE } from "./failure.ts";
import type { Statements } from "./statements.ts";

const FORMER_LOCATIONS_MAX = 16;

/** The step rows that this process has seen, and that no revision follows yet. */
export class StepRows {
  /** How many rows were ever left in doubt. */
  doubtCount = 0;
  readonly #onDoubtById = new Map<string, () => void>();
  readonly #formerLocations = new Map<string, true>();

  get trackedIds(): readonly string[] | undefined {
    return this.#onDoubtById.size > 0 ? [...this.#onDoubtById.keys()] : undefined;
  }

  /**
   * Tracks a row that was seen at the location of the store's `server`, and ignores any other.
   * Returns false only for a location that the store has left, because that row may be lost.
   */
  track(server: string, location: string, id: string, onDoubt: () => void): boolean {
    const isStoreLocation = location === locationOf(server);
    if (isStoreLocation) this.#onDoubtById.set(id, onDoubt);
    return isStoreLocation || !this.#formerLocations.has(location);
  }

  untrack(ids: readonly string[]): void {
    for (const id of ids) this.#onDoubtById.delete(id);
  }

  /** Looks for the tracked rows, also for those added meanwhile, and untracks the found ones. */
  async lookUp(statements: Statements): Promise<"found" | "missing" | "denied"> {
    try {
      for (let ids = this.trackedIds; ids; ids = this.trackedIds) {
        const [hasTable] = await statements.row({
          text: "select to_regclass('etask_transactions.steps') is not null",
          columns: ["boolean"],
        });
        if (hasTable !== "t") return "missing";
        const [count] = await statements.row({
          text: `select count(*) from etask_transactions.steps
          where id = any($1::uuid[]) and state = 'done'`,
          values: [`{${ids.join()}}`],
          columns: ["integer"],
        });
        if (Number(count) < ids.length) return "missing";
        this.untrack(ids);
      }
      return "found";
    } catch (error) {
      if (hasSqlState(error, NO_PRIVILEGE)) return "denied";
      throw error;
    }
  }

  /** Call this when the store has changed its server. The rows still tracked are then in doubt. */
  leaveServer(former: string, next: string, verdict: ProofVerdict): void {
    // Unless the new server has provably `kept` all writes, all attempts are ended anyway.
    const callbacks = verdict === "kept" ? [...this.#onDoubtById.values()] : [];
    this.#onDoubtById.clear();
    this.doubtCount += callbacks.length;
    for (const onDoubt of callbacks) onDoubt();
    if (locationOf(former) === locationOf(next)) return;
    remember(this.#formerLocations, locationOf(former), true, FORMER_LOCATIONS_MAX);
  }
}

/** The `{start time}/{database}` with which a server's identity begins, as in `LOCATION_SQL`. */
function locationOf(server: string): string {
  return server.slice(0, server.lastIndexOf("/"));
}
