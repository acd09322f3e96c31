/**
 * `app.findings`: lists and dismisses the findings that need a person, such as a failed undo. Most
 * findings are computed from the store's current state, and end with their problem. These are
 * stored as records instead, so they stay even after their task has been removed.
 */

import { InvalidOptionsError } from "../base/errors.ts";
import { requireKnownKeys, requireNoOptions, shown } from "../base/values/options.ts";
import { inRange } from "../store/range.ts";
import type { Store } from "../store/store.ts";
import { dismissFindings, findingsIn } from "../task/indexes/lasting-findings.ts";
import { findingRange } from "../task/keys/diagnosis-keys.ts";
import { requireId } from "../task/keys/names.ts";
import { dismissLoss, LOSS_FINDING_ID } from "../task/processes/loss-record.ts";
import { pagingOf } from "../task/query/query.ts";
import type { Page } from "../task/read/page.ts";

/** A failure that stays a finding until a person has acted on it or dismissed it. */
export interface LastingFinding {
  readonly code:
    | "undo-failed"
    | "outcome-unknown"
    | "hook-failed"
    | "hook-missing"
    | "replaced-too-late";
  /** The id of the task. */
  readonly id: string;
  readonly name: string;
  readonly queue: string;
  readonly tags: readonly string[];
  readonly failedAt: Date;
  /** Whether the task is gone, so that it can no longer be retried or resolved. */
  readonly removed: boolean;
}

/** Failed undos and unknown outcomes. Their records outlive their tasks. */
export class Findings {
  readonly #store: Store;

  constructor(store: Store) {
    this.#store = store;
  }

  /** The open findings, sorted by task id. */
  async list(
    options: { readonly limit?: number | undefined; readonly cursor?: string | undefined } = {},
  ): Promise<Page<LastingFinding>> {
    requireKnownKeys("list", options, ["limit", "cursor"]);
    const all = findingRange();
    const { limit, cursor: start = all.start } = pagingOf(options);
    if (typeof start !== "string" || !inRange(all, start)) {
      throw new InvalidOptionsError(
        `cursor must come from the previous page; got ${shown(start)}.`,
      );
    }
    const { entries, more, revision } = await this.#store.range({ ...all, start }, { limit });
    const found = await findingsIn(this.#store, entries);
    const items = found.map(({ code, id, name, queue, tags = [], at, task }) => {
      return { code, id, name, queue, tags, failedAt: new Date(at), removed: !task };
    });
    // The cursor is the key at which the next page starts. The dot makes it sort after the last
    // key.
    return { items, cursor: more ? `${entries.at(-1)?.key}.` : undefined, revision };
  }

  /**
   * Ends the finding about a task, and leaves the task as it is. Returns whether there was one. The
   * id `store:restored` stands for the finding that the store has lost writes.
   */
  async dismiss(id: string, ...extra: []): Promise<boolean> {
    requireNoOptions("dismiss", extra);
    if (id === LOSS_FINDING_ID && (await dismissLoss(this.#store))) return true;
    return (await dismissFindings(this.#store, requireId(id))) > 0;
  }
}
