/** M2 to M5: which ready tasks a take may pass. */
import { isLineKey, lineRange, poolOf } from "../../src/task/keys/limit-keys.ts";
import { readyOrder } from "../../src/task/keys/ready-keys.ts";
import type { Invariant } from "../oracle/finding.ts";
import type { Journal, Waiting } from "./journal.ts";
import type { Member } from "./member.ts";
import { deadlineFor, PROMPT_MS } from "./slot-check.ts";

const PRIORITY_MS = 2_000;
/** One round trip: requests that are sent together may arrive in any order. */
const OVERTAKE_MS = 5;
/** A task counts as passed without end after this many tasks that are this much younger. */
const PASSES_MAX = 10;
const YOUNGER_MS = 5_000;

/** A take, and a task of the same queue that its worker serves and has left ready. */
interface Pass {
  readonly taker: Member;
  readonly taken: Waiting;
  readonly left: Waiting;
}

/** Judges every take. */
export function checkOrder(journal: Journal): void {
  const counts = new WeakMap<Waiting, number>();
  journal.events.on("take", (taken, taker) => {
    for (const left of journal.ready()) {
      if (left.spec.queue !== taken.spec.queue || !taker.serves(left.spec)) continue;
      const pass = { taker, taken, left };
      checkKey(journal, pass);
      checkPriority(journal, pass);
      if (!isByMuchYounger(pass)) continue;
      const count = (counts.get(left) ?? 0) + 1;
      counts.set(left, count);
      if (count === PASSES_MAX) fail(journal, "M3", pass, `by ${count} much younger tasks`);
    }
  });
  checkHandovers(journal);
}

/** M1 and M2 do not see a task whose limit never has room. */
function checkHandovers(journal: Journal): void {
  const firstPassedAt = new WeakMap<Waiting, number>();
  journal.events.on("handover", (taken, taker, pool) => {
    if (hasJustResumed(journal, taker)) return;
    for (const left of journal.ready()) {
      const needsIt = left.spec.limits?.every((limit) => poolOf(limit) === pool);
      if (!needsIt || lineOf(left) === lineOf(taken)) continue;
      if (!journal.members.some((member) => member.id && member.serves(left.spec))) continue;
      const since = firstPassedAt.get(left) ?? journal.now;
      firstPassedAt.set(left, since);
      if (journal.now - since <= PROMPT_MS) continue;
      fail(journal, "M5", { taker, taken, left }, "by a line that keeps its permit");
    }
  });
}

function checkPriority(journal: Journal, pass: Pass): void {
  const { taker, taken, left } = pass;
  const { readyAt, allowedAt, spec } = left;
  if (spec.priority <= taken.spec.priority || journal.now - readyAt < PRIORITY_MS) return;
  if (allowedAt === undefined || journal.now < deadlineFor(journal, allowedAt)) return;
  if (hasJustResumed(journal, taker)) return;
  journal.network.scheduler.after(OVERTAKE_MS, () => {
    if (!left.holder) fail(journal, "M2", pass, "by a lower priority");
  });
}

function checkKey(journal: Journal, pass: Pass): void {
  const { taker, taken, left } = pass;
  if (!isLineKey(left.key) || !isOutOfOrder(pass)) return;
  if (!left.spec.limits?.some(({ count }) => count === 1)) return;
  const hadTime = journal.now - left.readyAt > PROMPT_MS && !hasJustResumed(journal, taker);
  if (left.revision <= taken.revision || hadTime) fail(journal, "M4", pass, "within its key");
}

function isByMuchYounger(pass: Pass): boolean {
  const { taken, left } = pass;
  if (taken.spec.priority !== left.spec.priority) return false;
  return taken.readyAt - left.readyAt > YOUNGER_MS && isOutOfOrder(pass);
}

/** Lines take turns, so only tasks of the same line, or of none, have an order. */
function isOutOfOrder({ taken, left }: Pass): boolean {
  return lineOf(left) === lineOf(taken) && readyOrder(left.key) < readyOrder(taken.key);
}

function lineOf({ key }: Waiting): string | undefined {
  return isLineKey(key) ? lineRange(key).start : undefined;
}

/** A worker that was frozen may act on what it knew before. */
function hasJustResumed({ now }: Journal, { resumedAt }: Member): boolean {
  return now - resumedAt < PROMPT_MS;
}

function fail(journal: Journal, invariant: Invariant, { taken, left }: Pass, how: string): void {
  const other = `${taken.spec.id} ${journal.describe(taken)}`;
  const what = `it ${journal.describe(left)} is passed ${how}: ${other}`;
  journal.fail(invariant, left.spec.id, what);
}
