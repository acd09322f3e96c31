/**
 * A loop of the leading Beat that ends tasks which should have started, ended or obeyed a cancel by
 * now.
 *
 * An entry under `deadline/` only says when to check which task. When it is due, the loop reads the
 * task, and ends it if it is overdue (`broker/moves/overdue.ts`). If the task is still running and
 * its worker should end it now, the entry is postponed by the time that the worker has for that.
 * Otherwise the entry is outdated and is dropped, so code that starts or ends a task need not know
 * of these entries.
 *
 * Other entries schedule checks of a task's signals, or of a *claim*: the key that a task holds for
 * `unique`, `throttle` or `debounce`. If a check is pointless until the task changes, its entry is
 * parked: the loop skips it until then (`parked-checks.ts`).
 *
 * Each commit applies only if the entry and the task are unchanged since they were read, so several
 * of these loops at once are harmless. Without a leader, the entries simply wait.
 */

import { runLoop } from "../base/async/loop.ts";
import { readClaimHolder } from "../broker/moves/claim-holder.ts";
import { CLAIM_POLL_MS, claimWrites } from "../broker/moves/claim-part.ts";
import { endOverdue, forceAt, overdueState } from "../broker/moves/overdue.ts";
import { cleanUpUnreadSignals } from "../broker/moves/signal.ts";
import { SpaceGauge } from "../broker/space/space-gauge.ts";
import { readBounded } from "../store/bounded-reads.ts";
import { del, keyAbsent, keyUnchanged, type Part } from "../store/part.ts";
import type { Entry, Store } from "../store/store.ts";
import { taskAsRead } from "../task/changes/change.ts";
import { publishedOnce } from "../task/enqueue/published-definition.ts";
import { deadlineAgain } from "../task/indexes/deadline-entries.ts";
import { parseClaimDeadlineKey, parseClaimKey } from "../task/keys/claim-keys.ts";
import { deadlineRange, mayHaveSteps, parseDeadlineKey } from "../task/keys/keyspace.ts";
import { isId } from "../task/keys/names.ts";
import { idOfSignalCheckKey } from "../task/keys/signal-keys.ts";
import { treeStopKey } from "../task/keys/step-keys.ts";
import { awaitedKeyOf } from "../task/read/awaited-keys.ts";
import {
  mustKeepEntries,
  readOr,
  readRecords,
  type TaskRecords,
} from "../task/read/task-reader.ts";
import { hasSteps } from "../task/records/current.ts";
import { decodeClaim } from "../task/records/decode.ts";
import { isNewerRecord } from "../task/records/record-schema.ts";
import { isFinal } from "../task/records/state.ts";
import { treeStopWrite } from "../task/steps/over.ts";
import type { BeatDeps } from "./leadership.ts";
import { type DueCheck, looksParked, type Park, ParkedChecks } from "./parked-checks.ts";
import { checkUniqueClaim } from "./replaced-claims.ts";
import { runTimedIndex } from "./timed-index.ts";
import { checkSignals } from "./unread-signals.ts";

/** Checks deadlines until `signal` aborts. */
export async function runDeadlines(deps: BeatDeps, signal: AbortSignal): Promise<void> {
  // An expired task takes more space than a waiting one, and a whole backlog may expire at once.
  const space = new SpaceGauge(deps.store, deps, "deadlines");
  const beat = { ...deps, store: space.guard(deps.store, signal) };
  await space.untilKnown();
  await using parked = new ParkedChecks(beat);
  const index = {
    name: "deadlines",
    range: deadlineRange,
    timeOf: (key: string) => parseDeadlineKey(key)?.at,
    // Old entries that will probably be parked again must not delay the others.
    priorityOf: ({ key }: Entry) => (looksParked(key, beat.clock.now()) ? 0 : 1),
    rescanFrom: (now: number) => parked.rescanFrom(now),
    handle: async (entries: readonly Entry[], now: number) => {
      const findDefinition = publishedOnce(beat.store);
      const unparked = entries.filter((entry) => !parked.has(entry));
      const handled = await readBounded(beat.store, unparked, (entry, store) => {
        const park: Park = (keys, after) => parked.park(entry, keys, after);
        return checkEntry(beat, { store, entry, now, findDefinition, park });
      });
      return handled.every(Boolean);
    },
  };
  // One loop handles due entries, the other parked ones whose tasks have changed. Each restarts by
  // itself, so that an outage does not make the Beat read all parked tasks again.
  await Promise.all([
    runLoop(index.name, beat, signal, () => runTimedIndex(beat.store, beat, index, signal)),
    runLoop(index.name, beat, signal, () =>
      parked.run(signal, (keys) => checkWokenEntries(beat, keys)),
    ),
  ]);
}

/**
 * Checks parked entries whose tasks have changed. If one still has to wait, it is postponed instead
 * of parked again, because its task may keep changing.
 */
function checkWokenEntries(beat: BeatDeps, keys: readonly string[]): Promise<boolean[]> {
  const findDefinition = publishedOnce(beat.store);
  return readBounded(beat.store, keys, async (key, store) => {
    const entry = await store.get(key);
    if (!entry) return true;
    const now = beat.clock.now();
    return checkEntry(beat, { store, entry, now, findDefinition, park: () => false });
  });
}

/** Passes a due entry to the check for its kind. */
function checkEntry(beat: BeatDeps, check: DueCheck): Promise<boolean> {
  const { store, entry, park } = check;
  const claim = parseClaimDeadlineKey(entry.key);
  if (claim) {
    const isUnique = parseClaimKey(claim.claim)?.kind === "unique";
    return isUnique ? checkUniqueClaim(check, claim) : checkTimedClaim(check, claim);
  }
  const signalledId = idOfSignalCheckKey(entry.key);
  if (signalledId !== undefined) return checkSignals({ ...beat, store }, entry, signalledId, park);
  return checkTask(check);
}

/** Ends the entry's task if it is overdue. Otherwise parks, postpones or drops the entry. */
async function checkTask({ store, entry, now, findDefinition, park }: DueCheck): Promise<boolean> {
  const { id, at = 0 } = parseDeadlineKey(entry.key) ?? {};
  if (!isId(id)) return true;
  const read = await readRecords(store, id);
  // The task cannot be read, and may still need its entry.
  if (mustKeepEntries(read)) return true;
  const { task } = read;
  const overdue = task && overdueState(task, now);
  // An entry with exactly the time of its task's end has another meaning (see `ensureOverKey`),
  // so the end is dated after this entry.
  const endsAt = Math.max(now, at + 1);
  if (overdue) return endOverdue(store, task, overdue, endsAt, findDefinition, [del(entry.key)]);
  const marksEnd = hasSteps(task?.state) && isFinal(task.state.state) && task.state.at === at;
  if (marksEnd) return ensureOverKey(store, entry, read, at);
  const signalCheckAt = mayHaveSteps(entry.key)
    ? await cleanUpUnreadSignals(store, read, now)
    : undefined;
  const waitsForChange = signalCheckAt !== undefined && task?.state?.state !== "running";
  if (waitsForChange && park([awaitedKeyOf(id)], read.readRevision)) return true;
  const [result] = await store.commit([dropOrPostponePart(entry, read, now, signalCheckAt)]);
  return result?.applied === true;
}

/**
 * compat(data): releases up to 0.6.0 wrote an entry with the time of a task's end if some of its
 * steps could still be active. It stays until `leftovers.ts` has cancelled them. The oldest
 * releases did not also write `over/{id}`, which keeps those steps from starting. This writes it.
 */
async function ensureOverKey(store: Store, entry: Entry, read: TaskRecords, at: number) {
  const { key, modRevision } = entry;
  const { id } = read;
  if (await store.get(treeStopKey(id))) return true;
  const guards = [keyUnchanged(key, modRevision), ...taskAsRead(read), keyAbsent(treeStopKey(id))];
  await store.commit([{ guards, writes: [treeStopWrite(id, at)] }]);
  return true;
}

/**
 * Handles the entry of a throttle's or debounce's claim. If nobody holds the expired claim any
 * more, it is deleted. If a debounced task still waits, the entry is parked, or else the claim is
 * extended. If the claim's time has changed, it has another entry, and this one is just dropped.
 */
async function checkTimedClaim(
  { store, entry, now, park }: DueCheck,
  { at, claim }: { readonly at: number; readonly claim: string },
): Promise<boolean> {
  const claimEntry = await store.get(claim);
  const record = claimEntry && readOr(claimEntry, decodeClaim);
  if (claimEntry && !record && isNewerRecord(claimEntry.value)) return true;
  const guards = [
    keyUnchanged(entry.key, entry.modRevision),
    keyUnchanged(claim, claimEntry?.modRevision ?? 0),
  ];
  const writes = [del(entry.key)];
  if (claimEntry && record && record.until === at) {
    const holder = await readClaimHolder(store, claimEntry, now);
    if (holder?.task && park([awaitedKeyOf(holder.id)], holder.task.readRevision)) return true;
    if (!holder) writes.push(del(claim));
    else writes.push(...claimWrites(claim, { ...record, until: now + CLAIM_POLL_MS }));
  }
  const [result] = await store.commit([{ guards, writes }]);
  return result?.applied === true;
}

/**
 * The part that deletes an entry. It writes a later one if the task's worker still has time to end
 * the task, or if its signals need another check.
 */
function dropOrPostponePart(
  entry: Entry,
  read: TaskRecords,
  now: number,
  signalCheckAt: number | undefined,
): Part {
  const { task } = read;
  const endByForceAt = task?.state?.state === "running" ? forceAt(task, now) : undefined;
  const next = endByForceAt ?? signalCheckAt;
  const laterEntry = task && next !== undefined ? [deadlineAgain(next, entry.key)] : [];
  return {
    guards: [keyUnchanged(entry.key, entry.modRevision), ...taskAsRead(read)],
    writes: [del(entry.key), ...laterEntry],
  };
}
