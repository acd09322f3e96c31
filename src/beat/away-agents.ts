/**
 * Records since when agents have been away, so that `why` can say it: `away/{name}` exists from the
 * moment an agent's key goes until the agent is back, for {@link KEPT_MS} at most.
 *
 * Only changes during a Beat's leadership are seen; the next leader corrects the records as far as
 * possible. They serve explanations. compat(api): they also keep nodes with older or foreign
 * agents known.
 */
import { Wakeup } from "../base/async/wakeup.ts";
import { listAll } from "../coordination/follower.ts";
import { del, put, type Write } from "../store/part.ts";
import type { KeyRange } from "../store/range.ts";
import type { Entry, WatchBatch } from "../store/store.ts";
import { AGENTS_RANGE, AWAY_RANGE, awayKey, nameOfKey } from "../task/keys/keyspace.ts";
import { FORGOTTEN_NODES_RANGE, NODES_RANGE } from "../task/keys/node-keys.ts";
import { readOr } from "../task/read/task-reader.ts";
import { decodeAgent, decodeAway } from "../task/records/decode-members.ts";
import type { AwayRecord } from "../task/records/member-records.ts";
import { encodeRecord } from "../task/records/records.ts";
import { type ActingSink, followAndAct } from "./follow-and-act.ts";
import type { BeatDeps } from "./leadership.ts";

const KEPT_MS = 30 * 86_400_000;
/** Agents that use a new name for each start would fill the store. */
const KEPT_MAX = 10_000;

/** Keeps the records until `signal` aborts; throws what the store throws. */
export function runAwayAgents(beat: BeatDeps, signal: AbortSignal): Promise<void> {
  return followAndAct(beat, AGENTS_RANGE, new AwayAgents(beat), signal);
}

class AwayAgents implements ActingSink {
  readonly #beat: BeatDeps;
  /** Host, labels and methods by name of each live agent. */
  readonly #liveAgents = new Map<string, Omit<AwayRecord, "since">>();
  /** Changes that are not recorded yet: an agent went away, or came back. */
  readonly #changes = new Map<string, AwayRecord | undefined>();
  #isNew = true;
  readonly #wakeup = new Wakeup();

  constructor(beat: BeatDeps) {
    this.#beat = beat;
  }

  reset(entries: readonly Entry[]): void {
    const seen = new Set(entries.map(({ key }) => nameOfKey(key)));
    for (const name of [...this.#liveAgents.keys()]) if (!seen.has(name)) this.#left(name);
    for (const entry of entries) this.#came(entry);
    this.#isNew = true;
    this.#wakeup.wake();
  }

  apply({ events }: WatchBatch): void {
    for (const event of events) {
      if (event.type === "put") this.#came(event.entry);
      else this.#left(nameOfKey(event.key));
    }
    if (this.#changes.size > 0) this.#wakeup.wake();
  }

  async run(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      await this.#wakeup.wait(signal);
      if (signal.aborted) return;
      if (this.#isNew)
        await Promise.all([
          this.#tidy(),
          this.#tidyNodes(NODES_RANGE),
          this.#tidyNodes(FORGOTTEN_NODES_RANGE),
        ]);
      this.#isNew = false;
      const changes = [...this.#changes];
      this.#changes.clear();
      for (const [name, away] of changes) {
        await this.#write(away ? put(awayKey(name), encodeRecord(away)) : del(awayKey(name)));
      }
    }
  }

  #came(entry: Entry): void {
    const name = nameOfKey(entry.key);
    // Nothing has changed for agents that were alive already.
    if (!this.#liveAgents.has(name)) this.#changes.set(name, undefined);
    const { host = "", labels = {}, methods } = readOr(entry, decodeAgent) ?? {};
    this.#liveAgents.set(name, { host, labels, ...(methods && { methods }) });
  }

  #left(name: string): void {
    const host = this.#liveAgents.get(name);
    this.#liveAgents.delete(name);
    if (host !== undefined) this.#changes.set(name, { since: this.#beat.clock.now(), ...host });
  }

  /** Removes old and surplus records, and drops changes that are recorded already. */
  async #tidy(): Promise<void> {
    const { entries } = await listAll(this.#beat.store, AWAY_RANGE);
    const oldest = this.#beat.clock.now() - KEPT_MS;
    // The age of an unreadable record is unknown, so it goes only if there are too many.
    const records = entries.map((entry) => ({
      name: nameOfKey(entry.key),
      since: readOr(entry, decodeAway)?.since ?? oldest,
    }));
    const names = new Set(records.map(({ name }) => name));
    for (const [name, away] of this.#changes) {
      if (!away && !names.has(name)) this.#changes.delete(name);
    }
    const newestFirst = records.toSorted((a, b) => b.since - a.since);
    for (const [index, { name, since }] of newestFirst.entries()) {
      if (since < oldest || index >= KEPT_MAX) await this.#write(del(awayKey(name)));
    }
  }

  /** Deletes the oldest records of nodes that are off, if there are too many. */
  async #tidyNodes(range: KeyRange): Promise<void> {
    const { entries } = await listAll(this.#beat.store, range);
    const off = entries.filter(({ key }) => !this.#liveAgents.has(nameOfKey(key)));
    const newestFirst = off.toSorted((a, b) => b.modRevision - a.modRevision);
    for (const { key } of newestFirst.slice(KEPT_MAX)) await this.#write(del(key));
  }

  async #write(write: Write): Promise<void> {
    await this.#beat.store.commit([{ guards: [], writes: [write] }]);
  }
}
