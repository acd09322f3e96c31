/**
 * Checks tasks that should have started, ended or obeyed a cancel by now.
 *
 * An entry under `deadline/` says when to check which task; the task itself says what must have
 * happened (`broker/moves/overdue.ts`). Outdated entries are dropped, so code that starts or ends a
 * task need not know of them. If the task is still running, the entry is postponed by the time in
 * which its worker should end it. Each change is guarded by the entry and the task as they were
 * read, so any number of these loops is harmless.
 *
 * compat(data): releases up to 0.6.0 have written an entry with the time of a task's end if some of
 * its steps could still be active. It stays until `leftovers.ts` has cancelled them. The oldest
 * releases wrote no `over/{id}` with it, so that key is written here.
 *
 * An entry may also name an expired claim (the key that a task holds for `unique`, `throttle` or
 * `debounce`). A throttle's claim is removed. A debounce's is removed once its task no longer
 * waits, and parked until then (`parked-checks.ts`). A claim whose time has changed has another
 * entry. The claim of a task with `replace` is left to `replaced-claims.ts`.
 *
 * If the process dies, the next leader continues; without any, entries wait.
 */

import { runLoop } from "../base/async/loop.ts";
import { holderOf } from "../broker/moves/claim-holder.ts";
import { claimWrites, DEBOUNCE_POLL_MS } from "../broker/moves/claim-part.ts";
import { endOverdue, forceAt, overdueState } from "../broker/moves/overdue.ts";
import { wakeForMail } from "../broker/moves/signal.ts";
import { readBounded } from "../store/bounded-reads.ts";
import { del, keyAbsent, keyUnchanged, type Part } from "../store/part.ts";
import type { Entry, Store } from "../store/store.ts";
import { taskAsRead } from "../task/changes/change.ts";
import { type FindPublished, publishedOnce } from "../task/enqueue/published-definition.ts";
import { deadlineAgain } from "../task/indexes/deadline-entries.ts";
import { parseClaimDeadlineKey, parseClaimKey } from "../task/keys/claim-keys.ts";
import { deadlineRange, mayHaveSteps, parseDeadlineKey } from "../task/keys/keyspace.ts";
import { isId } from "../task/keys/names.ts";
import { idOfSignalCheckKey } from "../task/keys/signal-keys.ts";
import { overKey } from "../task/keys/step-keys.ts";
import { awaitedKeyOf } from "../task/read/awaited-keys.ts";
import {
  mustKeepEntries,
  readOr,
  readRecords,
  type TaskRecords,
} from "../task/read/task-reader.ts";
import { hasSteps } from "../task/records/current.ts";
import { decodeClaim } from "../task/records/decode.ts";
import { isNewerRecord } from "../task/records/record-members.ts";
import { isFinal } from "../task/records/state.ts";
import { overWrite } from "../task/steps/over.ts";
import type { BeatDeps } from "./leadership.ts";
import { looksParked, type Park, ParkedChecks } from "./parked-checks.ts";
import { judgeReplaced } from "./replaced-claims.ts";
import { runTimedIndex } from "./timed-index.ts";
import { checkSignals } from "./unread-signals.ts";

/** Checks deadlines until `signal` aborts. */
export async function runDeadlines(beat: BeatDeps, signal: AbortSignal): Promise<void> {
  await using parked = new ParkedChecks(beat);
  const index = {
    name: "deadlines",
    range: deadlineRange,
    timeOf: (key: string) => parseDeadlineKey(key)?.at,
    priorityOf: ({ key }: Entry) => (looksParked(key, beat.clock.now()) ? 0 : 1),
    rescanFrom: (now: number) => parked.rescanFrom(now),
    handle: async (entries: readonly Entry[], now: number) => {
      const find = publishedOnce(beat.store);
      const open = entries.filter((entry) => !parked.has(entry));
      const handled = await readBounded(beat.store, open, (entry, store) => {
        const park: Park = (keys, after) => parked.park(entry, keys, after);
        return judge({ ...beat, store }, entry, now, find, park);
      });
      return handled.every(Boolean);
    },
  };
  // Each restarts by itself, so that an outage does not make the Beat read all parked tasks again.
  await Promise.all([
    runLoop(index.name, beat, signal, () => runTimedIndex(beat.store, beat, index, signal)),
    runLoop(index.name, beat, signal, () => parked.run(signal, (keys) => judgeWoken(beat, keys))),
  ]);
}

/** These entries are postponed and not parked, because their tasks may keep changing. */
function judgeWoken(beat: BeatDeps, keys: readonly string[]): Promise<boolean[]> {
  const find = publishedOnce(beat.store);
  return readBounded(beat.store, keys, async (key, store) => {
    const entry = await store.get(key);
    return !entry || judge({ ...beat, store }, entry, beat.clock.now(), find, () => false);
  });
}

/** Returns whether the entry was handled; false if the task has just changed. */
async function judge(
  beat: BeatDeps,
  entry: Entry,
  now: number,
  find: FindPublished,
  park: Park,
): Promise<boolean> {
  const { store } = beat;
  const claim = parseClaimDeadlineKey(entry.key);
  if (claim && parseClaimKey(claim.claim)?.kind === "unique") {
    return judgeReplaced(store, entry, claim, now, find, park);
  }
  if (claim) return judgeClaim(store, entry, claim, now, park);
  const signalled = idOfSignalCheckKey(entry.key);
  if (signalled !== undefined) return checkSignals(beat, entry, signalled, park);
  const { id, at = 0 } = parseDeadlineKey(entry.key) ?? {};
  if (!isId(id)) return true;
  const read = await readRecords(store, id);
  if (mustKeepEntries(read)) return true;
  const { task } = read;
  const overdue = task && overdueState(task, now);
  // Another entry for the same time must not pass for that of the end.
  const endsAt = Math.max(now, at + 1);
  if (overdue) return endOverdue(store, task, overdue, endsAt, find, [del(entry.key)]);
  const ended = hasSteps(task?.state) && isFinal(task.state.state) && task.state.at === at;
  if (ended) return noteEnd(store, entry, read, at);
  const mailAt = mayHaveSteps(entry.key) ? await wakeForMail(store, read, now) : undefined;
  const onlyWaits = mailAt !== undefined && task?.state?.state !== "running";
  if (onlyWaits && park([awaitedKeyOf(id)], read.readRevision)) return true;
  const [result] = await store.commit([dropOrPostponePart(entry, read, now, mailAt)]);
  return result?.applied === true;
}

/** Records that the steps of a task must not start any more, unless that was done with its end. */
async function noteEnd(
  store: Store,
  { key, modRevision }: Entry,
  read: TaskRecords,
  at: number,
): Promise<true> {
  const { id } = read;
  if (await store.get(overKey(id))) return true;
  const guards = [keyUnchanged(key, modRevision), ...taskAsRead(read), keyAbsent(overKey(id))];
  await store.commit([{ guards, writes: [overWrite(id, at)] }]);
  return true;
}

/** Like {@link judge}, for an entry that names the claim of a throttle or debounce. */
async function judgeClaim(
  store: Store,
  entry: Entry,
  { at, claim }: { readonly at: number; readonly claim: string },
  now: number,
  park: Park,
): Promise<boolean> {
  const found = await store.get(claim);
  const record = found && readOr(found, decodeClaim);
  if (found && !record && isNewerRecord(found.value)) return true;
  const asRead = [
    keyUnchanged(entry.key, entry.modRevision),
    keyUnchanged(claim, found?.modRevision ?? 0),
  ];
  const writes = [del(entry.key)];
  if (found && record && record.until === at) {
    const holder = await holderOf(store, found, now);
    if (holder?.task && park([awaitedKeyOf(holder.id)], holder.task.readRevision)) return true;
    if (!holder) writes.push(del(claim));
    else writes.push(...claimWrites(claim, { ...record, until: now + DEBOUNCE_POLL_MS }));
  }
  const [result] = await store.commit([{ guards: asRead, writes }]);
  return result?.applied === true;
}

/** Drops an outdated entry, or moves it to a later time. */
function dropOrPostponePart(
  entry: Entry,
  read: TaskRecords,
  now: number,
  mailAt: number | undefined,
): Part {
  const { task } = read;
  const forced = task?.state?.state === "running" ? forceAt(task, now) : undefined;
  const next = forced ?? mailAt;
  const moved = task && next !== undefined ? [deadlineAgain(next, entry.key)] : [];
  return {
    guards: [keyUnchanged(entry.key, entry.modRevision), ...taskAsRead(read)],
    writes: [del(entry.key), ...moved],
  };
}
