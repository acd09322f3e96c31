import { inLanes } from "../../base/async/lanes.ts";
import { listAll } from "../../coordination/follower.ts";
import { requireSince } from "../../store/read-since.ts";
import type { Store } from "../../store/store.ts";
import { limitKey, lineOf, permitRange } from "../../task/keys/limit-keys.ts";
import type { LimitRecord } from "../../task/limit-record.ts";
import { PermitBook, type Permits } from "./permit-book.ts";

/** Most keys of a limit that are read one by one; with more, all its permits are read. */
const KEYS_APART = 16;

/** Reads the current settings and permits of some limits into a book. */
export async function bookOf(store: Store, limits: readonly LimitRecord[]): Promise<PermitBook> {
  const book = new PermitBook();
  const keysOf = new Map<string, Set<string>>();
  for (const { name, key = "" } of limits) {
    keysOf.set(name, (keysOf.get(name) ?? new Set()).add(key));
  }
  await inLanes([...keysOf], async ([name, keys]) => {
    const settings = await store.get(limitKey(name));
    book.set(name, settings);
    const apart = keys.size <= KEYS_APART ? [...keys] : [undefined];
    await inLanes(apart, async (key) => {
      const { entries, revision } = await listAll(store, permitRange({ name, key }));
      requireSince(settings?.modRevision ?? 0, revision);
      book.seen(revision);
      for (const entry of entries) book.taken(entry);
    });
  });
  return book;
}

/**
 * Reserves the permits to take a single task; `undefined` if the task must wait. For takers that do
 * not follow the permits all the time, such as `app.tasks.take`.
 */
export async function permitsFor(
  store: Store,
  limits: readonly LimitRecord[],
  now: number,
  leadMs: number,
): Promise<Permits | undefined> {
  if (limits.length === 0) return { guards: [], wanted: [], lent: [] };
  return (await bookOf(store, limits)).reserve(limits, now, leadMs);
}

/** Tells for each waiting task whether its limits would let it start, if it were the only one. */
export type MayStart = (tasks: readonly (readonly LimitRecord[])[]) => Promise<readonly boolean[]>;

/** Answers for the time `now`. Tasks with the same limits are checked once. */
export function mayStartAt(store: Store, now: number): MayStart {
  const known = new Map<string, boolean>();
  return async (tasks) => {
    const lines = tasks.map(lineOf);
    const news = new Map(
      tasks.flatMap((limits, index) => {
        const line = lines[index] as string;
        return known.has(line) ? [] : [[line, limits] as const];
      }),
    );
    const book = await bookOf(store, [...news.values()].flat());
    for (const [line, limits] of news) known.set(line, book.obstacle(limits, now) === undefined);
    return lines.map((line) => known.get(line) === true);
  };
}
