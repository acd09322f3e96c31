import { shortened } from "../../base/text/printable.ts";
import type { ReplayVerdict } from "../../worker/replay/replay-workflow.ts";
import type { ReplayGroup, ReplayProgress, ReplayReport } from "./report.ts";

const GROUPS_MAX = 100;
const IDS_MAX = 10;
const MESSAGE_LENGTH_MAX = 1_000;

/** Counts and groups the results of replays, in bounded memory. */
export class Tally {
  readonly #groups = new Map<string, ReplayGroup>();
  readonly #unchecked = new Map<string, number>();
  #checked = 0;
  #affected = 0;

  add(id: string, name: string, { problem: found, isUnchecked }: ReplayVerdict): void {
    this.#checked += 1;
    if (isUnchecked) this.#unchecked.set(name, (this.#unchecked.get(name) ?? 0) + 1);
    if (!found) return;
    this.#affected += 1;
    const message = shortened(found.message, MESSAGE_LENGTH_MAX);
    const first = { name, ...found, message, count: 0, ids: [] };
    const key = keyOf(id, first);
    if (!this.#groups.has(key) && this.#groups.size >= GROUPS_MAX) return;
    const group = this.#groups.get(key) ?? first;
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

/** Ids and numbers differ between workflows with the same problem, as in the steps of a loop. */
function keyOf(id: string, group: ReplayGroup): string {
  const { name, problem, effect, message, requested, recorded } = group;
  const words = recorded === undefined ? message.split(/[\s.,:"]+/) : [requested, recorded];
  const pattern = words.map((word) =>
    word === id ? "#" : word?.replace(/[a-z\d]+/gi, (part) => (/\d/.test(part) ? "#" : part)),
  );
  return JSON.stringify([name, problem, effect, pattern]);
}
