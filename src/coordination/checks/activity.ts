/**
 * Detects that a store has been idle, so that the checks of watches need not read their keys.
 *
 * An idle store still gets a revision for each heartbeat of the Beat, which also raises the version
 * of the heartbeat's key. So revision minus version counts the other writes. A write that shares a
 * commit with a heartbeat is missed until the next write.
 *
 * The Beat's *upkeep* (summing statistics, removing an expired task) does not count as activity. It
 * is recognized by replaying the few new revisions; one that the replay misses counts as activity.
 */
import type { Clock } from "../../base/time/clock.ts";
import { keyRange, prefixRange } from "../../store/range.ts";
import { replay } from "../../store/replay.ts";
import type { Revision, Store, WatchEvent } from "../../store/store.ts";
import { ignoreLostHistory } from "../until-keys.ts";

/** The key that only the Beat's heartbeat writes, and the prefixes of its upkeep. */
const HEARTBEAT = "task/~";
const STATISTICS = "stat/";
const EXPIRIES = "expire/";
/** More writes than this between two checks are not replayed. */
const REPLAYED_MAX = 3;
const REPLAY_SILENCE_MS = 1_000;
/** Because of merged writes, what a check has read is trusted for at most this long. */
export const IDLE_TRUST_MS: number = 6 * 3_600_000;

/** How much had been written to a store at a revision. */
export interface StoreActivity {
  readonly revision: Revision;
  /** The revisions that were not heartbeats. */
  readonly writes: number;
}

/** The activity up to a revision, or up to now. Throws what the store throws. */
export async function readActivity(store: Store, at?: Revision): Promise<StoreActivity> {
  const options = { limit: 1, keysOnly: true, ...(at && { revision: at }) };
  const { entries, revision } = await store.range(keyRange(HEARTBEAT), options);
  return { revision, writes: revision - (entries[0]?.version ?? 0) };
}

/** The activity at one round of checks, whose watches share the reads. */
export class RoundActivity {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #upkeep = new Map<Revision, Promise<string[] | undefined>>();
  #present: Promise<StoreActivity> | undefined;

  constructor(store: Store, clock: Clock) {
    this.#store = store;
    this.#clock = clock;
  }

  present(): Promise<StoreActivity> {
    this.#present ??= readActivity(this.#store);
    return this.#present;
  }

  /** The keys that upkeep has changed since then; `undefined` unless the store has been idle. */
  upkeepSince(before: StoreActivity): Promise<string[] | undefined> {
    const keys = this.#upkeep.get(before.revision) ?? this.#replayUpkeep(before);
    this.#upkeep.set(before.revision, keys);
    return keys;
  }

  async #replayUpkeep(before: StoreActivity): Promise<string[] | undefined> {
    const present = await this.present();
    const writes = present.writes - before.writes;
    if (writes === 0) return [];
    if (writes < 0 || writes > REPLAYED_MAX) return undefined;
    const past = { after: before.revision, until: present.revision, silenceMs: REPLAY_SILENCE_MS };
    const replaying = replay(this.#store, this.#clock, prefixRange(""), past);
    const byRevision = new Map<Revision, WatchEvent[]>();
    for (const event of (await replaying.catch(ignoreLostHistory))?.events ?? []) {
      if (event.modRevision > present.revision) break;
      const events = byRevision.get(event.modRevision) ?? [];
      events.push(event);
      byRevision.set(event.modRevision, events);
    }
    const upkeep = [...byRevision.values()].filter(isUpkeep);
    return upkeep.length === writes ? upkeep.flat().map(({ key }) => key) : undefined;
  }
}

function isUpkeep(events: readonly WatchEvent[]): boolean {
  if (events.every(({ key }) => key.startsWith(STATISTICS))) return true;
  const onlyDeletes = events.every(({ type }) => type === "delete");
  return onlyDeletes && events.some(({ key }) => key.startsWith(EXPIRIES));
}
