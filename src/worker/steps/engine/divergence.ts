/**
 * Rule 16: a replay diverges if it requests new work, or returns, at a point that its workflow had
 * passed, while work that was recorded after that point stays unrequested. In a strict replay,
 * sleeps and waits count like work.
 *
 * This file finds the divergences that pause a workflow. `next-action.ts` asks for them once the
 * history is replayed, and before anything is written or started.
 */

import { shown } from "../../../base/values/options.ts";
import { ReplayDivergedError } from "../../../task/define/replay.ts";
import { CALLBACK_SEED } from "../../../task/steps/callback-token.ts";
import { departureText, exitsText, rollbackText } from "../../../task/steps/divergence-text.ts";
import { attachedKey } from "../../../task/steps/forgotten-steps.ts";
import { compare, START } from "../../../task/steps/history-position.ts";
import {
  type DivergenceFacts,
  HANDLER_END,
  isWait,
  type PathDivergence,
  type Position,
  type StoredStep,
} from "../../../task/steps/step-record.ts";
import { isUndoOwed, undosIn } from "../../../task/steps/undo.ts";
import { timeoutForIo } from "../heuristics/late-branches.ts";
import type { SinceMarkers } from "../kinds/since.ts";
import { endsWithoutPause } from "../kinds/turn-undos.ts";
import { mayLeaveOut } from "./divergence-accepted.ts";
import { Approach } from "./divergence-approach.ts";
import {
  countsWaits,
  isRepeated,
  isWork,
  type MissingRecords,
  type RecordedStep,
} from "./divergence-records.ts";
import { changed, STEP_KIND_TEXTS } from "./misuse.ts";
import type { Engine, Step } from "./step.ts";

const KEEP_KIND = `Keep the old step for older workflows with ctx.since; ${rollbackText(true)}.`;
const SAME_CODE =
  "If the code is unchanged, a condition depends on Date.now(), a flag or ctx.attempt: use " +
  "ctx.now() or the result of a step.";
/** For this long after a pause has begun, replays are frequent and do not wait for I/O again. */
const QUICK_TRIES_MS = 60_000;

/** A difference between the code and the history that pauses the workflow. */
export interface Divergence {
  readonly error: ReplayDivergedError;
  /** How long the handler may be idle, and still request the recorded work. */
  readonly timeoutMs: number;
  readonly facts: DivergenceFacts;
  /** An open wait. The divergence is real only if this wait has an unread signal. */
  readonly inDoubt?: RecordedStep;
}

/** The part of a workflow in which a divergence shows. */
export interface ReplayedWorkflow extends Engine {
  readonly missing: MissingRecords;
  readonly markers: Pick<SinceMarkers, "hasUnasked" | "unaskedAt">;
  readonly undos: Engine["undos"] & { awaits(key: string): boolean };
  /** Where the handler has returned, while that is being judged. */
  readonly returnedAt: Position | undefined;
  /** In a strict replay: the first step whose record is of another kind. */
  readonly changedKind: ReplayDivergedError | undefined;
}

/** Something that the handler does for the first time, and that could not be taken back. */
interface Departure {
  readonly point: Position;
  /** The key of its step or race, or `HANDLER_END`. */
  readonly key: string;
  readonly step?: string;
}

/** The divergence that pauses this workflow, unless further events or I/O end it. */
export function findDivergence(flow: ReplayedWorkflow): Divergence | undefined {
  const { host, history, undos, markers } = flow;
  if (history.records.size === 0 || host.spec.chunk || undos.phase === "undo") return undefined;
  if (undos.phase && endsWithoutPause(flow)) return undefined;
  const changedKind = flow.changedKind ?? undoOfChangedKind(flow);
  if (changedKind) {
    return { error: changedKind, timeoutMs: 0, facts: { is: "kind", name: changedKind.recorded } };
  }
  if (!host.isStrict && !undos.phase && !markers.hasUnasked) return undefined;
  const missing = flow.missing.required();
  if (missing.length === 0) return undefined;
  if (undos.phase) return blockedUndo(flow, missing) ?? skippedUndo(flow, missing);
  for (const departure of departuresOf(flow)) {
    const { point, key } = departure;
    const approach = new Approach(flow, point);
    const work = missing.find((each) => approach.skips(each) && !mayLeaveOut(flow, each.key, key));
    if (!work) continue;
    const marker = markerBefore(flow, point, work);
    if (marker === undefined && !host.isStrict) continue;
    return divergence(flow, work, departure);
  }
  return undefined;
}

/** The name of a `ctx.since` that was true before this point, and that this code does not call. */
function markerBefore(
  flow: ReplayedWorkflow,
  point: Position,
  work: RecordedStep,
): string | undefined {
  const earlier = compare(work.askedAfter, point) < 0 ? work.askedAfter : point;
  const others = new Approach(flow, point).pointsBefore(work).filter((each) => each !== point);
  return [earlier, ...others].flatMap((each) => flow.markers.unaskedAt(each) ?? [])[0];
}

/** The error for a step whose record is of another kind. */
export function kindDiverged(step: Step, { record }: StoredStep): ReplayDivergedError {
  const { name, key, facts } = step;
  const [was, is] = [record, facts].map(({ kind, of = key }) => STEP_KIND_TEXTS[kind](of));
  const message = `The step ${shown(name)} was recorded as ${was} but is now ${is}. ${KEEP_KIND}`;
  return new ReplayDivergedError(message, name, name);
}

/** An interrupted step has only the record of its undo, which no map or wait can have. */
export function begunAsOtherKind(step: Step): ReplayDivergedError | undefined {
  const { engine, name, key, facts } = step;
  const { kind, of = key } = facts;
  if (kind === "function" || kind === "task") return undefined;
  const undo = engine.history.records.get(attachedKey(key, "undo"));
  if (!undo || undo.record.done) return undefined;
  const is = STEP_KIND_TEXTS[kind](of);
  const message = `The step ${shown(name)} has begun with an undo but is now ${is}. ${KEEP_KIND}`;
  return new ReplayDivergedError(message, name, name);
}

/** Whether no record shows that a step has begun, and no manual retry explains that. */
function isUnrecorded({ engine, key, kind }: Step): boolean {
  const { journal } = engine;
  if (kind === "race" || journal.get(key) || journal.get(attachedKey(key, "undo"))) return false;
  return !isRepeated(engine, key);
}

function* departuresOf(flow: ReplayedWorkflow): Generator<Departure, void> {
  const { open, returnedAt } = flow;
  for (const step of open) {
    const { state, facts, name, key } = step;
    if (step.isLost) continue;
    // The record of a race cancels and undoes its losers.
    if (state.is === "decided" && step.work.decidedAt) {
      yield { point: step.work.decidedAt, key };
    }
    const isUnstarted = state.is === "new" || state.is === "ready" || state.is === "blocked";
    // A dry run draws no token, so it does not get to the wait of a new callback.
    const isCallback = flow.host.isDry && facts.of === CALLBACK_SEED;
    const waits = (isWait(facts) || isCallback) && countsWaits(flow) && !step.work.isDueAtOnce;
    if ((waits || (isUnstarted && isWork(facts))) && isUnrecorded(step)) {
      yield { point: facts.askedAfter ?? START, key, step: name };
    }
  }
  if (returnedAt) yield { point: returnedAt, key: HANDLER_END };
}

/** No step starts in the replay for the undos, so a new one hides all that follow it. */
function blockedUndo(
  flow: ReplayedWorkflow,
  missing: readonly RecordedStep[],
): Divergence | undefined {
  const step = [...flow.open].find((each) => !each.isLost && isUnrecorded(each));
  const work = missing.find(
    ({ key }) => flow.undos.awaits(key) && !mayLeaveOut(flow, key, step?.key),
  );
  if (!work || !step) return undefined;
  const { key, name, facts } = step;
  return divergence(flow, work, { point: facts.askedAfter ?? START, key, step: name });
}

/** A strict replay for the undos must not return before it has registered them all. */
function skippedUndo(
  flow: ReplayedWorkflow,
  missing: readonly RecordedStep[],
): Divergence | undefined {
  const { host, undos, returnedAt } = flow;
  if (!host.isStrict || !returnedAt) return undefined;
  const approach = new Approach(flow, returnedAt);
  const owed = missing.filter(
    ({ key }) => undos.awaits(key) && !mayLeaveOut(flow, key, HANDLER_END),
  );
  const work = owed.find((each) => approach.skips(each));
  if (!work) return undefined;
  return divergence(flow, work, { point: returnedAt, key: HANDLER_END });
}

/** A step of another kind registers no undo, and the handler may have caught its error. */
function undoOfChangedKind(flow: ReplayedWorkflow): ReplayDivergedError | undefined {
  const { host, undos, steps } = flow;
  if (!host.isStrict || !undos.phase) return undefined;
  for (const step of steps.values()) {
    const { key, stored, facts } = step;
    if (!stored || !undos.awaits(key)) continue;
    if (changed(step, stored, { kind: facts.kind, of: facts.of ?? key }))
      return kindDiverged(step, stored);
  }
  return undefined;
}

function divergence(flow: ReplayedWorkflow, work: RecordedStep, departure: Departure): Divergence {
  const { attempt, aborted, runtime, isStrict } = flow.host;
  const marker = markerBefore(flow, departure.point, work);
  const path = factsOf(flow, work, departure);
  const advice =
    marker === undefined
      ? `${exitsText(attempt.id, path, { isWork: isWork(work.record), isStrict })}. ${SAME_CODE}`
      : `The workflow has taken the path of ctx.since(${shown(marker)}), which this code does ` +
        "not call. Start a worker whose code has that path.";
  const message = `The code ${departureText(path, flow.undos.phase !== undefined)}. ${advice}`;
  const { pausedAt = Number.NEGATIVE_INFINITY } = attempt.state;
  const hasJustWaited = runtime.clock.now() - pausedAt < QUICK_TRIES_MS;
  return {
    error: new ReplayDivergedError(message, departure.step, work.name),
    timeoutMs: hasJustWaited || aborted ? 0 : timeoutFor(flow, work),
    facts: marker === undefined ? path : { is: "since", name: marker },
    ...(flow.missing.isInDoubt(work) && { inDoubt: work }),
  };
}

function factsOf(flow: ReplayedWorkflow, work: RecordedStep, departure: Departure): PathDivergence {
  const { journal, history, missing, undos } = flow;
  const approach = new Approach(flow, departure.point);
  const skipped = missing.all().filter((each) => approach.skips(each) || undos.awaits(each.key));
  const atRisk = [...undosIn(history.records)].filter(
    ([key, { record }]) => !flow.isRequested(key) && isUndoOwed(record, journal.get(key)?.record),
  );
  return {
    is: "path",
    key: departure.key,
    ...(departure.step !== undefined && { requested: departure.step }),
    recorded: work.name,
    skipped: [...new Set([work, ...skipped].map(({ key }) => key))],
    undosAtRisk: atRisk.map(([key, { record }]) => record.name ?? key),
  };
}

/**
 * After `await Promise.all([step, io])`, the next step is not late if the I/O ended first. In a
 * replay the step ends first. The I/O took no longer than the call that recorded this work had run.
 */
function timeoutFor({ history }: Engine, { record, askedAfter, created }: RecordedStep): number {
  if (compare(askedAfter, START) === 0 && record.late === 0) return 0;
  const all = [...history.records.values()];
  // A later call may have recorded the end of a wait.
  const earlier = all.map((other) => other.record.fence).filter((fence) => fence < created);
  const requestedBy = isWait(record) ? Math.max(...earlier) : record.fence;
  const starts = all
    .filter((other) => other.record.fence === requestedBy)
    // A wait may have begun days before that call.
    .map(({ record: { since, at, fence }, created }) => (created > fence ? (since ?? at) : at));
  return timeoutForIo(Math.max(0, (record.since ?? record.at) - Math.min(...starts)));
}
