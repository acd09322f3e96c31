/**
 * Builds the report of `app.tasks.replay`, which checks new code against the histories of
 * unfinished workflows. Thousands of workflows may have the same problem, so the results are
 * grouped by task type and problem, and each group keeps a count and a few example ids.
 */

import { withoutNumber } from "../../base/text/numbered-names.ts";
import { shortened } from "../../base/text/printable.ts";
import type { ReplayVerdict } from "../../worker/replay/replay-workflow.ts";
import type { ReplayGroup, ReplayProgress, ReplayReport } from "./report.ts";

const GROUPS_MAX = 100;
const IDS_MAX = 10;
const MESSAGE_LENGTH_MAX = 1_000;

/** Counts and groups the results of replays, in bounded memory. */
export class Tally {
  readonly #groups = new Map<string, ReplayGroup>();
  /** By task type: how many workflows could not be fully checked, due to I/O outside of steps. */
  readonly #unchecked = new Map<string, number>();
  #checked = 0;
  #affected = 0;

  /** Counts the result of the workflow `id`, whose task type is `name`. */
  add(id: string, name: string, { problem: found, isUnchecked }: ReplayVerdict): void {
    this.#checked += 1;
    if (isUnchecked) this.#unchecked.set(name, (this.#unchecked.get(name) ?? 0) + 1);
    if (!found) return;
    this.#affected += 1;
    const message = shortened(found.message, MESSAGE_LENGTH_MAX);
    const emptyGroup = { name, ...found, message, count: 0, ids: [] };
    const key = keyOf(id, emptyGroup);
    if (!this.#groups.has(key) && this.#groups.size >= GROUPS_MAX) return;
    const group = this.#groups.get(key) ?? emptyGroup;
    const ids = [...group.ids, id].slice(0, IDS_MAX);
    this.#groups.set(key, { ...group, count: group.count + 1, ids });
  }

  get progress(): ReplayProgress {
    return { checked: this.#checked, affected: this.#affected };
  }

  get report(): ReplayReport {
    const groups = [...this.#groups.values()].sort((one, other) => other.count - one.count);
    const unchecked = Array.from(this.#unchecked, ([name, count]) => ({ name, count }));
    unchecked.sort((one, other) => other.count - one.count);
    return { ...this.progress, groups, unchecked };
  }
}

/**
 * The key by which problems are grouped. A divergence is identified by its two step names, and any
 * other problem by its message. The workflow's id and all words with digits are replaced by `#`, so
 * that the steps `item-3` and `item-7` of a loop count as the same problem. So do `send` and
 * `send#2`.
 */
function keyOf(id: string, group: ReplayGroup): string {
  const { name, problem, effect, message, requested, recorded } = group;
  const words = recorded === undefined ? message.split(/[\s.,:"]+/) : [requested, recorded];
  const pattern = words.map((word = "") =>
    word === id
      ? "#"
      : withoutNumber(word).replace(/[a-z\d]+/gi, (part) => (/\d/.test(part) ? "#" : part)),
  );
  return JSON.stringify([name, problem, effect, pattern]);
}
