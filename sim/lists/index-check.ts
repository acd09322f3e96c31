/** I20: the keys under `by/` and `lane/` agree with the tasks, at every revision. */
import { fieldsIn } from "../../src/base/values/json.ts";
import type { Entry, WatchBatch, WatchEvent } from "../../src/store/store.ts";
import type { SharedEndsRecord } from "../../src/task/records/entry-records.ts";
import type { Finding } from "../oracle/finding.ts";
import { factsOf, type IndexPhase, partsOfKey, phaseOf, type TaskFacts } from "./task-facts.ts";

/** What a key under `by/` says of one task. */
interface Listing {
  readonly id: string;
  /** `{state}/{queue}/{name}` and the time. */
  readonly place: string;
  /** The key of the directory by which lists find it. */
  readonly directory: string;
  readonly isShared: boolean;
}

const LATE_REVISIONS_MAX = 30;
const MS_MAX = 9_999_999_999_999;

/** Replays a store's history, from its first revision on. */
export class IndexCheck {
  readonly findings: Finding[] = [];
  /** How often a task was checked against a whole index. */
  checked = 0;
  /** Set once a restore has lost an upgrade: processes write entries until they notice that. */
  hasLostUpgrade = false;
  /** Set after any restore: a commit that is sent again then is followed by its lanes. */
  hasRestored = false;
  #phase: IndexPhase = "none";
  readonly #records = new Map<string, Map<string, Entry>>();
  /** The listings of each key, and those of each task. */
  readonly #ofKey = new Map<string, readonly Listing[]>();
  readonly #ofTask = new Map<string, Set<Listing>>();
  readonly #directory = new Set<string>();

  /** Checks one revision. */
  step({ events, revision }: WatchBatch): void {
    const find = (subject: string, what: string) =>
      this.findings.push({ invariant: "I20", revision, subject, what });
    const touched = new Set(events.flatMap((event) => this.#apply(event)));
    const mayHaveKeys = this.#phase !== "none" || this.hasLostUpgrade;
    for (const { type, key } of mayHaveKeys ? [] : events) {
      if (type === "put" && /^(by|lane)\/[a-z]+\//.test(key)) {
        find(key, "it is written in a layout without the index");
      }
    }
    if (this.hasRestored) this.#excuseLateLanes(events, revision);
    for (const id of touched) for (const what of this.#faults(id)) find(id, what);
  }

  #excuseLateLanes(events: readonly WatchEvent[], revision: number): void {
    const written = events.map(({ key }) => `the directory lacks ${key}`);
    const isLate = (finding: Finding) =>
      written.includes(finding.what) && revision - (finding.revision ?? 0) <= LATE_REVISIONS_MAX;
    this.findings.splice(0, Infinity, ...this.findings.filter((finding) => !isLate(finding)));
  }

  /** Returns the tasks that the event concerns. */
  #apply(event: WatchEvent): readonly string[] {
    const { key } = event;
    const entry = event.type === "put" ? event.entry : undefined;
    if (key.startsWith("task/")) return this.#applyRecord(key, entry);
    if (key.startsWith("by/")) return this.#applyListings(key, entry);
    if (key === "meta") this.#phase = phaseOf(entry);
    else if (!key.startsWith("lane/")) return [];
    else if (!entry) this.#directory.delete(key);
    else {
      this.#directory.add(key);
      return [];
    }
    return [...this.#records.keys()];
  }

  #applyRecord(key: string, entry: Entry | undefined): readonly string[] {
    const { id, part } = partsOfKey(key) ?? {};
    if (!id || (part !== "spec" && part !== "state" && part !== "progress")) return [];
    const records = this.#records.getOrInsertComputed(id, () => new Map());
    if (entry) records.set(part, entry);
    else records.delete(part);
    if (records.size === 0) this.#records.delete(id);
    return [id];
  }

  #applyListings(key: string, entry: Entry | undefined): readonly string[] {
    const before = this.#ofKey.get(key) ?? [];
    const next = entry ? listingsIn(entry) : [];
    for (const each of before) this.#ofTask.get(each.id)?.delete(each);
    for (const each of next) this.#ofTask.getOrInsertComputed(each.id, () => new Set()).add(each);
    if (entry) this.#ofKey.set(key, next);
    else this.#ofKey.delete(key);
    return [...before, ...next].map(({ id }) => id);
  }

  *#faults(id: string): Generator<string, void> {
    if (this.#phase === "none") return;
    const task = factsOf(id, this.#records.get(id) ?? new Map());
    const place = task && `${laneOf(task)} at ${task.sortedMs}`;
    const listings = [...(this.#ofTask.get(id) ?? [])];
    // A shared entry lasts until the retention of its tasks is over.
    for (const each of listings.filter(({ isShared }) => !isShared)) {
      if (each.place !== place) yield `it is listed as ${each.place}, but is ${place ?? "gone"}`;
    }
    if (this.#phase !== "whole" || !task || task.isBeingRemoved || task.isFleeting) return;
    this.checked += 1;
    if (task.state === "running") return;
    const directories =
      task.state === "pending"
        ? [`lane/${laneOf(task)}`]
        : listings.filter((each) => each.place === place).map(({ directory }) => directory);
    if (directories.length === 0) yield `it is not listed as ${place}`;
    else if (!directories.some((key) => this.#directory.has(key))) {
      yield `the directory lacks ${directories[0]}`;
    }
  }
}

function laneOf({ state, queue, name, isChild, isDeadLetter, isUnkept }: TaskFacts): string {
  const mark = isChild && !isDeadLetter ? "+" : isUnkept ? "!" : "";
  return `${state}/${queue}/${name}${mark}`;
}

function listingsIn({ key, value }: Entry): Listing[] {
  const [, state, queue, name, time, ...rest] = key.split("/");
  const ms = MS_MAX - Number(time);
  const listing = (id: string, own: string | undefined, at: number, isShared: boolean) => ({
    id,
    place: `${state}/${queue}/${own ?? name} at ${at}`,
    directory: `lane/${state}/${queue}/${name}${own ?? ""}`,
    isShared,
  });
  if (rest.length === 0) return [];
  if (!rest[0]?.startsWith("#")) return [listing(rest.join("/"), undefined, ms, false)];
  const { ids, names, earlierMs } = fieldsIn(value) as unknown as SharedEndsRecord;
  return ids.map((id, at) => listing(id, names?.[at], ms - (earlierMs[at] ?? 0), true));
}
