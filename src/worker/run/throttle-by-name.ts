/**
 * Applies `throttle` to a task that was enqueued by name, and so came without its key.
 *
 * Such a task exists already, so it cannot join another. The worker computes its key. If another
 * task holds that, this one is cancelled. Otherwise it is requeued with the key, and from then on
 * is like a task from `delay`.
 *
 * As for `unique` (`unique-by-name.ts`), a task runs without the key if it may belong to another
 * tenant than the holder, or has signals.
 */
import { unlessThrows } from "../../base/unless-throws.ts";
import { copyJson } from "../../base/values/json.ts";
import type { Outcome } from "../../broker/moves/attempt-outcome.ts";
import { readClaimHolder } from "../../broker/moves/claim-holder.ts";
import { claimAddition } from "../../broker/moves/claim-part.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import type { Store } from "../../store/store.ts";
import { claimOf, resolveClaim } from "../../task/define/claim.ts";
import { readRecords } from "../../task/read/task-reader.ts";
import { generationOf, looksUnderWay } from "../../task/records/current.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import type { AttemptRun } from "./attempt-run.ts";
import { checkedInput } from "./call-handler.ts";
import type { AttemptRunDeps } from "./run-deps.ts";
import { cameWithoutKey, hasSignals, mayBeOtherTenant } from "./unique-by-name.ts";

/**
 * The key and period that the definition gives a task which came without one; `undefined` if it
 * needs none. `spec` is the stored one.
 */
export async function missingThrottle(
  { task, attempt: { state } }: AttemptRun,
  { runtime }: AttemptRunDeps,
  spec: SpecRecord,
): Promise<SpecRecord["throttle"]> {
  if (!task?.throttle || !cameWithoutKey(spec) || spec.byName?.includes("throttle")) return;
  // Work that has begun goes on, and a manual retry is meant to run the task.
  if (looksUnderWay(spec, state) || state.attempt > 1 || generationOf(state) > 1) return;
  const input = await checkedInput(task, spec, copyJson(spec.input));
  // No caller is there to correct the call, so a task whose key cannot be computed just runs.
  const claim = unlessThrows(() => resolveClaim(task, {}, input));
  if (claim?.kind !== "throttle") return;
  const now = runtime.clock.now();
  const until = dueTimeOf(spec, now) + claim.perMs;
  // A period that is over already would let all of a backlog through.
  return { key: claim.key, until: until > now ? until : now + claim.perMs };
}

/** The outcome for a task whose spec is to become `keyed`; `undefined` if it runs without key. */
export function outcomeByThrottle(
  { store, runtime, giveUp }: AttemptRunDeps,
  keyed: SpecRecord,
): Promise<Outcome | undefined> {
  return untilAnswered(() => decide(store, keyed, runtime.clock.now()), runtime, giveUp);
}

async function decide(store: Store, keyed: SpecRecord, now: number): Promise<Outcome | undefined> {
  const claim = await store.get(claimOf(keyed) as string);
  const holder = claim && (await readClaimHolder(store, claim, dueTimeOf(keyed, now)));
  if (!holder) {
    const { guards, writes } = claimAddition(keyed, claim?.modRevision ?? 0);
    return { kind: "released", spec: keyed, guards, writes };
  }
  const { task: other } = await readRecords(store, holder.id);
  if (other && mayBeOtherTenant(keyed, other.spec)) return undefined;
  if (await hasSignals(store, keyed.id)) return undefined;
  const reason = `Task ${holder.id} has the same throttle key`;
  return { kind: "cancelled", cancel: { at: now, reason } };
}

/** Periods count from here. Else a call that comes once in each period would often be too early. */
function dueTimeOf({ schedule, dueAt, createdAt }: SpecRecord, now: number): number {
  return Math.min(schedule?.tick ?? Math.max(dueAt ?? createdAt, createdAt), now);
}
