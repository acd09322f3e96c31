/** G1 to G4: judges digests by the notes alone, once every task has ended. */
import type { EventInvariant, Finding } from "../oracle/finding.ts";
import type { Judged } from "./event-check.ts";
import {
  DIGEST,
  type Effect,
  effectOf,
  type Item,
  type ListRun,
  type Note,
  notesOf,
  triesIn,
} from "./notes.ts";

/** Stored times are whole milliseconds, and wall clocks drift from monotonic ones. */
const ROUNDING_MS = 20;

/** An item with all its repeats. */
interface Added extends Item, Effect {
  /** The lists whose handles its callers have got. */
  readonly told: readonly string[];
}

type Fail = (invariant: EventInvariant, subject: string, what: string) => void;

/** Runs the checks of digests. `skewMs` is the largest difference between any two clocks. */
export function checkDigests(notes: readonly Note[], skewMs: number): Judged {
  const findings: Finding[] = [];
  const fail: Fail = (invariant, subject, what) =>
    void findings.push({ invariant, revision: 0, subject, what });
  const added = itemsIn(notes);
  const runs = notesOf(notes, "list").sort((one, other) => one.at - other.at);
  const lists = [...Map.groupBy(runs, ({ id }) => id).values()].map((its) => firstRun(its, fail));
  for (const item of added.values()) checkOnce(item, lists, fail);
  for (const list of lists) checkList(list, added, skewMs, fail);
  for (const ofKey of Map.groupBy(lists, ({ items }) => items[0]?.key).values()) {
    checkOrder(ofKey, added, fail);
  }
  const counts = {
    "confirmed items": [...added.values()].filter(({ until }) => until < Infinity).length,
    "full lists": lists.filter(({ items }) => items.length === DIGEST.size).length,
    "shorter lists": lists.filter(({ items }) => items.length < DIGEST.size).length,
    "retries of lists": runs.length - lists.length,
  };
  return { findings, counts };
}

function itemsIn(notes: readonly Note[]): ReadonlyMap<number, Added> {
  const tries = triesIn(notes).flatMap((it) =>
    it.wish.op === "add" ? { ...it, item: it.wish.item } : [],
  );
  const added = [...Map.groupBy(tries, ({ item }) => item.n)].map(([n, its]) => {
    const told = its.flatMap(({ list }) => list ?? []);
    return [n, { ...(its[0]?.item as Item), ...effectOf(its), told }] as const;
  });
  return new Map(added);
}

function textOf({ items }: ListRun): string {
  return `[${items.map(({ n }) => n).join(", ")}]`;
}

/** Compares all runs of a list with its first. */
function firstRun(runs: readonly ListRun[], fail: Fail): ListRun {
  const [first] = runs as [ListRun];
  for (const run of runs) {
    if (textOf(run) !== textOf(first)) {
      fail("G4", run.id, `it has run with ${textOf(first)}, and then with ${textOf(run)}`);
    } else if (run.idempotencyKey && run.idempotencyKey !== first.idempotencyKey) {
      fail("G4", run.id, "its idempotency key has changed");
    }
  }
  return first;
}

function checkOnce({ n, from, until, told }: Added, lists: readonly ListRun[], fail: Fail): void {
  const ids = lists.flatMap(({ id, items }) => items.filter((it) => it.n === n).map(() => id));
  const subject = ids[0] ?? told[0] ?? `item ${n}`;
  const other = told.find((id) => id !== ids[0]);
  if (ids.length > 1) fail("G1", subject, `item ${n} is in ${ids.join(" and ")}`);
  else if (ids.length === 0) {
    if (until < Infinity) fail("G1", subject, `item ${n} was confirmed, but is in no list`);
  } else if (from === Infinity) fail("G1", subject, `it has item ${n}, which was rolled back`);
  else if (other) fail("G1", subject, `it has item ${n}, whose caller was told ${other}`);
}

function checkList(list: ListRun, added: ReadonlyMap<number, Added>, skewMs: number, fail: Fail) {
  const { id, items, at } = list;
  const first = added.get(items[0]?.n ?? 0);
  if (!first || items.some(({ n }) => added.get(n)?.key !== first.key)) {
    fail("G1", id, `its items ${textOf(list)} were not added under one key`);
    return;
  }
  if (items.length > DIGEST.size) fail("G3", id, `it has ${items.length} items`);
  const begunAt = Math.min(...items.map(({ n }) => (added.get(n) as Added).from));
  const earlyMs = begunAt + DIGEST.waitMs - at;
  if (items.length < DIGEST.size && earlyMs > skewMs + ROUNDING_MS) {
    fail("G3", id, `it has begun ${Math.round(earlyMs)} ms early, with ${items.length} items`);
  }
}

/** An item precedes those that were added after its confirmation, by any producer. */
function checkOrder(lists: readonly ListRun[], added: ReadonlyMap<number, Added>, fail: Fail) {
  const precedes = (one: Item, other: Item) =>
    (added.get(one.n)?.until ?? Infinity) < (added.get(other.n)?.from ?? 0);
  const hasEarlier = (one: ListRun, other: ListRun) =>
    one.items.some((item) => other.items.some((later) => precedes(item, later)));
  for (const [index, list] of lists.entries()) {
    const { id, items } = list;
    if (items.some((item, at) => items.slice(at + 1).some((next) => precedes(next, item)))) {
      fail("G2", id, `its items ${textOf(list)} were added in another order`);
    }
    // Without a limit, lists may start in any order. But they must not interleave.
    for (const next of lists.slice(index + 1).filter((each) => hasEarlier(each, list))) {
      if (!items[0]?.isOrdered && !hasEarlier(list, next)) continue;
      fail("G2", id, `it has run with ${textOf(list)} before ${next.id} with ${textOf(next)}`);
    }
  }
}
