/** The Beat as others see it: what it leaves in the store for whoever watches over it. */
import { decodeJson } from "../base/json.ts";
import type { Entry, Store } from "../store/store.ts";
import { DOUBT_KEY } from "../task/keys/diagnosis-keys.ts";
import { heartbeatKey, LEADER_KEY } from "../task/keys/keyspace.ts";
import { isOverdue, readDenied, type Situation } from "./denied-compaction.ts";
import { HEARTBEAT_MS } from "./heartbeat.ts";
import { OWN_LEADERS } from "./leadership.ts";

/** How late a heartbeat may be seen: a busy store, a pause of the leader. */
const LATE_MS_MAX = 10_000;

/** A process that has a Beat, as far as its record can be read. */
export interface BeatProcess {
  readonly host: string | undefined;
  readonly pid: number | undefined;
}

/** Who keeps time. */
export interface BeatView {
  /** `undefined`: nobody leads. */
  readonly leader: BeatProcess | undefined;
  /**
   * How long ago the leader showed itself last, in milliseconds by this machine's clock: less than
   * 0 proves that the leader's is ahead. `undefined`: it has not yet.
   */
  readonly shownMs: number | undefined;
  /** Whether it should have shown itself again since. */
  readonly late: boolean;
  /** A Beat that does not lead, because its clock seems to be ahead. */
  readonly doubted: (BeatProcess & { readonly aheadMs: number }) | undefined;
}

/** Looks who leads; `now` is asked once that was read. */
export async function viewBeat(store: Store, now: () => number): Promise<BeatView> {
  const leader = await store.get(LEADER_KEY);
  const heartbeat = await store.get(heartbeatKey("task/"));
  const shownMs = leader && heartbeat && shownMsIn(leader, heartbeat, now());
  const doubt = await store.get(DOUBT_KEY);
  return {
    leader: leader && processIn(leader),
    shownMs,
    late: shownMs !== undefined && shownMs > HEARTBEAT_MS + LATE_MS_MAX,
    doubted: doubt && { ...processIn(doubt), aheadMs: Number(membersOf(doubt).aheadMs) },
  };
}

/** Whether a Beat of this process leads. Containers may share a host name and a process id. */
export async function leadsHere(store: Store): Promise<boolean> {
  const leader = await store.get(LEADER_KEY);
  const { id } = leader ? membersOf(leader) : {};
  return typeof id === "string" && OWN_LEADERS.has(id);
}

/** A store whose history the Beat may not give up. */
export interface CompactionView {
  /** From when the history is that it would have given up. */
  readonly since: Date;
  /** Whether that is still there, and nobody is known to see to it. */
  readonly neglected: boolean;
}

/** Who compacts the store where the Beat may not; `undefined` where it may. */
export async function viewCompaction(
  store: Store,
  situation: Situation,
): Promise<CompactionView | undefined> {
  const denied = await readDenied(store);
  if (!denied) return undefined;
  const neglected = denied.kept && (denied.by !== "others" || isOverdue(denied, situation));
  return { since: new Date(denied.at), neglected };
}

/** What an earlier leader showed says nothing of this one. */
function shownMsIn(leader: Entry, heartbeat: Entry, now: number): number | undefined {
  const { at, leader: of } = membersOf(heartbeat);
  return typeof at === "number" && of === membersOf(leader).id ? now - at : undefined;
}

function processIn(entry: Entry): BeatProcess {
  const { host, pid } = membersOf(entry);
  return {
    host: typeof host === "string" ? host : undefined,
    pid: typeof pid === "number" ? pid : undefined,
  };
}

function membersOf({ value }: Entry): Readonly<Record<string, unknown>> {
  try {
    return Object(decodeJson(value)) as Record<string, unknown>;
  } catch {
    return {};
  }
}
