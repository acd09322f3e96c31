/**
 * Builds and parses the keys of the index by which lists find tasks.
 *
 * A *lane* has the tasks of one state, queue and name. Its entries are
 * `by/{state}/{queue}/{name}/{inverted time}/{id}`, so that the last change comes first. The
 * *directory* has one key `lane/{state}/{queue}/{name}` for each lane that was ever used, because
 * etcd cannot skip from one lane to the next without visiting the keys between them.
 *
 * - Child tasks have lanes of their own, `{name}+`, which a list of top-level tasks leaves out.
 * - So have ended tasks with a retention of 0, `{name}!`, which the counts of a layer leave out.
 * - Successes that share an entry have `#{ULID}` in place of an id. If their names differ, the
 *   entry is in the lane `*`, and the directory has `*{name}` for each name.
 * - Pending tasks have only the directory, since `ready/` lists them. Running ones are in `hand/`.
 */
import { type KeyRange, prefixRange } from "../../store/range.ts";
import { PREFIX } from "./families.ts";

/** The latest time that a key can have. */
export const LANE_MS_MAX = 9_999_999_999_999;

/** In place of a name: the lane of shared entries with several names. */
export const MIXED = "*";

/** After a name: the lane of child tasks. */
export const CHILDREN = "+";
/** After a name: the lane of tasks that are about to be removed. */
export const UNKEPT = "!";

/** The whole directory. */
export const LANES_RANGE: KeyRange = prefixRange(PREFIX.lane);

/** A lane, as the directory names it. */
export interface Lane {
  readonly state: string;
  readonly queue: string;
  readonly name: string;
  readonly hasChildren: boolean;
  /** How the keys of its entries begin. */
  readonly prefix: string;
}

/** `{state}/{queue}/{name}`, from which the keys of a lane are built. */
export function laneOf(state: string, queue: string, name: string, mark: string = ""): string {
  return `${state}/${queue}/${name}${mark}`;
}

/** The key of a lane in the directory. */
export function laneKey(lane: string): string {
  return PREFIX.lane + lane;
}

/** The part of the directory for one state. */
export function lanesOfState(state: string): KeyRange {
  return prefixRange(`${PREFIX.lane}${state}/`);
}

/** Parses a key of the directory; `undefined` for other keys. */
export function parseLaneKey(key: string): Lane | undefined {
  const [, state, queue, mixed, name, mark] = LANE_KEY.exec(key) ?? [];
  if (!state || !queue || !name) return undefined;
  const prefix = `${PREFIX.by}${state}/${queue}/${mixed || name}${mark}/`;
  return { state, queue, name, hasChildren: mark === CHILDREN, prefix };
}

const LANE_KEY = /^lane\/([a-z]+)\/([^/]+)\/(\*?)([^/+!]+)([+!]?)$/;

/** How the keys of a lane's entries begin. */
export function byLane(lane: string): string {
  return `${PREFIX.by}${lane}/`;
}

/** The key of an entry, for a change of state at `ms`. */
export function byKey(lane: string, ms: number, id: string): string {
  return `${PREFIX.by}${lane}/${inverted(ms)}/${id}`;
}

/** Whether a key is that of an entry. */
export function isByKey(key: string): boolean {
  return key.startsWith(PREFIX.by);
}

/** Parses the key of an entry; `undefined` for other keys. */
export function parseByKey(key: string): { ms: number; id: string } | undefined {
  const [, time, id] = BY_KEY.exec(key) ?? [];
  return id === undefined ? undefined : { ms: LANE_MS_MAX - Number(time), id };
}

const BY_KEY = /^by\/[^/]+\/[^/]+\/[^/]+\/(\d{13})\/(.+)$/;

/** The entries with the `prefix` of a lane, from `untilMs` back to `sinceMs`, both included. */
export function laneRange(
  prefix: string,
  sinceMs: number,
  untilMs: number = LANE_MS_MAX,
): KeyRange {
  const start = untilMs >= LANE_MS_MAX ? prefix : prefix + inverted(untilMs);
  return { start, end: prefixRange(prefix + inverted(sinceMs)).end };
}

/** All entries of a state, or those of one queue. */
export function byStateRange(state: string, queue?: string): KeyRange {
  return prefixRange(`${PREFIX.by}${state}/${queue === undefined ? "" : `${queue}/`}`);
}

function inverted(ms: number): string {
  return String(LANE_MS_MAX - Math.min(Math.max(0, ms), LANE_MS_MAX)).padStart(13, "0");
}
