import { prefixRange } from "../../src/store/range.ts";
import type { Entry, Store } from "../../src/store/store.ts";
import { HISTORY_KEY } from "../../src/task/keys/diagnosis-keys.ts";
import {
  ADMISSION_KEY,
  isHeartbeatKey,
  workerKey,
  workerOfInFlightKey,
} from "../../src/task/keys/keyspace.ts";
import { REQUEST_PROGRESS_KEY } from "../../src/task/keys/request-keys.ts";
import { LINEAR_PREFIX } from "../actors/store-client.ts";
import { isDamaged } from "../record-faults.ts";
import type { Recorded } from "../recorder.ts";

/**
 * Keys of waiting or held tasks: must be gone once everything has ended and a worker has cleaned
 * up.
 */
const HELD = [
  "ready/",
  "due/",
  "hand/",
  "signal/",
  "unique/",
  "permit/",
  "call/",
  "expected/",
  "restart/",
  "unreachable/",
  "forgotten/",
  "over/",
];
/** Keys of processes: must be gone when every process has stopped. */
const PRESENT = ["worker/", "reclaimed/", "blocked/", "agent/", "beat/"];
/** Keys that remain when all tasks are gone; the records of lost calls and of ids do for days. */
const LASTING = [
  "meta",
  "lane/",
  "deploy/",
  "queue/",
  "schedule/",
  "limit/",
  "definition/",
  "sql-call/",
  "node/",
  "accepted/",
  "finding/",
  "throttle/etask.once/",
  LINEAR_PREFIX,
];
/** Permits of starts count for a period, and are removed by the next sweep. */
const COUNTING = ["permit/starts/", "permit/calls/"];

/**
 * The phase of a run: all tasks have `ended`, and were also removed (`swept`); all processes have
 * `stopped`, either then or after the removal (`cleaned`).
 */
export type Rest = "ended" | "swept" | "stopped" | "cleaned";

/** Keys that should no longer exist. */
export async function leftovers(store: Store, rest: Rest): Promise<string[]> {
  const keys = (await everything(store))
    .map(({ key }) => key)
    // The key that refuses new tasks stays as the last Beat has left it, until the next one leads.
    .filter((key) => !isHeartbeatKey(key) && key !== ADMISSION_KEY)
    // Like `meta`, these belong to the namespace, not to a process.
    .filter((key) => key !== HISTORY_KEY && key !== REQUEST_PROGRESS_KEY);
  const under = (prefixes: readonly string[]) => (key: string) =>
    prefixes.some((prefix) => key.startsWith(prefix));
  const needed = keys.filter((key) => !under(COUNTING)(key));
  // Some keys of a worker exist as long as the worker does.
  const living = new Set(keys.filter(under(["worker/"])));
  const isHis = (key: string) => living.has(workerKey(workerOfInFlightKey(key) ?? ""));
  if (rest === "ended") return needed.filter((key) => under(HELD)(key) && !isHis(key));
  if (rest === "stopped") return needed.filter(under([...HELD, ...PRESENT]));
  const isLasting = under(rest === "swept" ? [...LASTING, ...PRESENT] : LASTING);
  return keys.filter((key) => !isLasting(key));
}

/** Compares the content of a store with its recorded history. */
export async function compareStore(
  store: Store,
  history: readonly Recorded[],
): Promise<{ keys: number; differences: { key: string; what: string }[] }> {
  const replayed = new Map<string, Entry>();
  for (const { events } of history) {
    for (const event of events) {
      if (event.type === "put") replayed.set(event.key, event.entry);
      else replayed.delete(event.key);
    }
  }
  const differences: { key: string; what: string }[] = [];
  const entries = await everything(store);
  for (const entry of entries) {
    const { key } = entry;
    const known = replayed.get(key);
    replayed.delete(key);
    if (known === undefined) differences.push({ key, what: "it exists but was never written" });
    else if (shown(known) !== shown(entry)) {
      differences.push({ key, what: `it is ${shown(entry)}; the history says ${shown(known)}` });
    }
  }
  for (const key of replayed.keys()) {
    differences.push({ key, what: "it is gone but was never deleted" });
  }
  return { keys: entries.length, differences };
}

function shown({ createRevision, modRevision, version, value }: Entry): string {
  return [createRevision, modRevision, version, Buffer.from(value).toString("hex")].join("/");
}

async function everything(store: Store): Promise<Entry[]> {
  const found: Entry[] = [];
  const { end } = prefixRange("");
  let revision: number | undefined;
  for (let start = ""; ;) {
    const page = await store.range({ start, end }, revision === undefined ? {} : { revision });
    revision = page.revision;
    found.push(...page.entries.filter((entry) => !isDamaged(entry.key)));
    const key = page.entries.at(-1)?.key;
    if (!page.more || key === undefined) return found;
    start = `${key}\0`;
  }
}
