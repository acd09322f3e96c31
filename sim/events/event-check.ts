/** F1 to F3: judges events by the notes alone, once every task has ended. */
import type { EventInvariant, Finding } from "../oracle/finding.ts";
import {
  type Effect,
  effectOf,
  type News,
  type Note,
  notesOf,
  reminderOf,
  type Target,
  type Try,
  triesIn,
} from "./notes.ts";

/** A send with all its repeats. */
interface Send extends News, Effect {
  /** It reaches no task that is enqueued after this time. */
  readonly sparesFrom: number;
}

/** A target, and when it was enqueued. */
interface Enqueued extends Target, Effect {}

/** The findings, and how much was judged. */
export interface Judged {
  readonly findings: readonly Finding[];
  readonly counts: Readonly<Record<string, number>>;
}

type Fail = (invariant: EventInvariant, subject: string, what: string) => void;

/** Runs the checks of events. */
export function checkEvents(notes: readonly Note[]): Judged {
  const findings: Finding[] = [];
  const fail: Fail = (invariant, subject, what) =>
    void findings.push({ invariant, revision: 0, subject, what });
  const tries = triesIn(notes);
  const sends = sendsIn(tries);
  checkStarts(notes, sends, fail);
  const closings = Map.groupBy(notesOf(notes, "closed"), ({ target }) => target.name);
  const lost = new Set(notesOf(notes, "lost").map(({ target }) => target.name));
  let [signals, cancels] = [0, 0];
  for (const target of targetsIn(notes, tries, sends)) {
    if (lost.has(target.name)) continue;
    const ofTag = sends.filter(({ tag }) => tag === target.tag);
    const closed = closings.get(target.name) ?? [];
    if (new Set(closed.map(({ id }) => id)).size > 1) fail("F2", target.name, "it exists twice");
    const last = closed.at(-1);
    if (target.role === "reminder") checkCancels(target, ofTag, last !== undefined, fail);
    else if (last) checkSignals(target, ofTag, last.heard, fail);
    else if (isConfirmed(target)) fail("F1", target.name, "it has not read its signals");
    signals += last?.heard.length ?? 0;
    if (target.role === "reminder" && isConfirmed(target) && !last) cancels += 1;
  }
  const sent = tries.filter(({ wish }) => wish.op === "send");
  const counts = {
    "confirmed sends": sends.filter(isConfirmed).length,
    "repeated sends": sent.length - sends.length,
    "interrupted sends": sent.filter(({ outcome }) => /failed|partial/.test(outcome)).length,
    "sends with tx": sent.filter(({ inTransaction }) => inTransaction).length,
    "rolled-back sends": sent.filter(({ outcome }) => outcome === "rolled back").length,
    "signals of events": signals,
    "cancels of events": cancels,
  };
  return { findings, counts };
}

function isConfirmed({ until }: Effect): boolean {
  return until < Infinity;
}

function sendsIn(tries: readonly Try[]): Send[] {
  const sent = tries.flatMap((it) => (it.wish.op === "send" ? { ...it, news: it.wish.news } : []));
  return [...Map.groupBy(sent, ({ news }) => news.n).values()].map((its) => {
    const { news } = its[0] as (typeof its)[number];
    return { ...news, ...effectOf(its), sparesFrom: latestMomentOf(its) };
  });
}

/**
 * A try that has made any call has fixed the moment for all repeats. A transaction makes its calls
 * later, so another try that is under way at its commit may fix the moment instead.
 */
function latestMomentOf(tries: readonly Try[]): number {
  const fixing = tries.filter(({ outcome }) => outcome === "confirmed" || outcome === "partial");
  const bounds = fixing.map(({ until, inTransaction }) => {
    const beside = inTransaction ? tries.filter(({ from }) => from < until) : [];
    return Math.max(until, ...beside.map((other) => other.until));
  });
  return Math.min(...bounds);
}

function targetsIn(notes: readonly Note[], tries: readonly Try[], sends: readonly Send[]) {
  const children = Map.groupBy(notesOf(notes, "child"), ({ target }) => target.name);
  const targets: Enqueued[] = [
    ...tries.flatMap((it) =>
      it.wish.op === "enqueue" ? { ...it.wish.target, ...effectOf([it]) } : [],
    ),
    ...[...children.values()].map((its) => ({
      ...(its[0]?.target as Target),
      from: Math.min(...its.map(({ at }) => at)),
      until: Infinity,
    })),
    ...sends
      .filter(({ cancels }) => cancels)
      .map((send) => ({ ...reminderOf(send), from: send.from, until: send.until })),
  ];
  // A task whose handler runs exists, whatever its caller was told.
  const runs = Map.groupBy(notesOf(notes, "running"), ({ target }) => target.name);
  return targets.map((target) => {
    const starts = runs.get(target.name)?.map(({ at }) => at) ?? [];
    return { ...target, until: Math.min(target.until, ...starts) };
  });
}

function checkStarts(notes: readonly Note[], sends: readonly Send[], fail: Fail): void {
  const receipts = Map.groupBy(notesOf(notes, "receipt"), ({ n }) => n);
  for (const send of sends) {
    const ids = [...new Set(receipts.get(send.n)?.map(({ id }) => id))];
    const [subject = `send ${send.n}`] = ids;
    if (ids.length === 0 && isConfirmed(send)) fail("F1", subject, "it has started no task");
    if (ids.length > 1) fail("F2", subject, `send ${send.n} has started ${ids.join(" and ")}`);
    if (ids.length > 0 && send.from === Infinity) {
      fail("F2", subject, `send ${send.n} was rolled back, but has started it`);
    }
  }
}

function mustReach(send: Send, target: Enqueued): boolean {
  return isConfirmed(send) && target.until < send.from;
}

function mayReach(send: Send, target: Enqueued): boolean {
  return send.from < Infinity && target.from <= send.sparesFrom;
}

function checkSignals(
  listener: Enqueued,
  sends: readonly Send[],
  heard: readonly number[],
  fail: Fail,
): void {
  const { name } = listener;
  for (const send of sends) {
    const times = heard.filter((n) => n === send.n).length;
    const what = `it has got the signal of send ${send.n} ${times} times`;
    if (times === 0 && mustReach(send, listener)) fail("F1", name, what);
    if (times > 1) fail("F2", name, what);
    if (times === 0 || mayReach(send, listener)) continue;
    if (send.from === Infinity) fail("F2", name, `${what}, which was rolled back`);
    else fail("F3", name, `${what}, but was enqueued after it`);
  }
  for (const n of heard.filter((each) => !sends.some((send) => send.n === each))) {
    fail("F3", name, `it has got the signal of send ${n}, which is for another tag`);
  }
}

/** A reminder that exists and was never closed has been cancelled. */
function checkCancels(reminder: Enqueued, sends: readonly Send[], isClosed: boolean, fail: Fail) {
  const { name } = reminder;
  const cancelling = sends.filter((send) => send.cancels && reminderOf(send).name !== name);
  const missed = isClosed && cancelling.find((send) => mustReach(send, reminder));
  if (missed) fail("F1", name, `send ${missed.n} has not cancelled it`);
  if (isClosed || !isConfirmed(reminder)) return;
  if (!cancelling.some((send) => mayReach(send, reminder))) {
    fail("F3", name, "it is missing or cancelled, although no send after it cancels it");
  }
}
