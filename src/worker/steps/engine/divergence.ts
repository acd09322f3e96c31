/**
 * Detects that a workflow's code no longer fits its recorded history, so that the workflow can
 * pause before it does harm. For example, a deploy inserts the step "reserve" before "charge", and
 * a replay of an order that was already charged now requests "reserve".
 *
 * By rule 16, a replay diverges if it requests new work, or returns, at a point that the workflow
 * had passed, while work that was recorded after that point stays unrequested. "Work" is a
 * function, a child task or a map. With `replay: "strict"`, sleeps and waits count like work.
 *
 * The engine calls `findDivergence` once the history is replayed, before anything is written or
 * started. These divergences pause a workflow:
 * - in a strict replay, a skipped step, or a step whose kind has changed (say, from sleep to task);
 * - a skipped step on a path that `ctx.since` has chosen, if this code lacks that `ctx.since`;
 * - in the replay that collects the undos of a failed workflow, an undo that is out of reach.
 *
 * A "point" is a position in the history of events. A "marker" is the recorded answer of a
 * `ctx.since`. A step's `facts` are the fields of its record. An `Approach` to a point tells which
 * recorded steps the handler has skipped on its way there, and `mayLeaveOut` whether an operator
 * has accepted that. The numbered rules are in `worker/steps/engine/README.md`.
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
const QUICK_REPLAYS_MS = 60_000;

/** A difference between the code and the history that pauses the workflow. */
export interface Divergence {
  readonly error: ReplayDivergedError;
  /** How long to wait before pausing, since the handler may request the work after its own I/O. */
  readonly timeoutMs: number;
  /** What is stored for the operator, who may accept the divergence. */
  readonly facts: DivergenceFacts;
  /**
   * Set if the skipped step is an open wait whose timeout has passed. Leaving that out is a
   * divergence only if a signal came in time, which the caller still has to read.
   */
  readonly inDoubt?: RecordedStep;
}

/** The members of a workflow that the checks for a divergence read. */
export interface ReplayedWorkflow extends Engine {
  /** The recorded steps that this call of the handler has not requested so far. */
  readonly missing: MissingRecords;
  /** Finds markers that are true, but whose `ctx.since` this code has not called. */
  readonly markers: Pick<SinceMarkers, "hasUnasked" | "unaskedAt">;
  /** `awaits(key)` is true if that step needs an undo that the handler has yet to register. */
  readonly undos: Engine["undos"] & { awaits(key: string): boolean };
  /** The point at which the handler has returned. Set only while that return is being checked. */
  readonly returnedAt: Position | undefined;
  /** In a strict replay: the error for the first step whose record is of another kind. */
  readonly changedKind: ReplayDivergedError | undefined;
}

/**
 * A new action of the handler that could not be taken back: it starts a step, decides a race, or
 * returns. It is a divergence if the handler has skipped recorded work on its way there.
 */
interface Departure {
  readonly point: Position;
  /** The key of its step or race, or `HANDLER_END`. */
  readonly key: string;
  /** The name of the step. Absent for a race or a return. */
  readonly step?: string;
}

/**
 * Returns the divergence that would pause the workflow now, if any. The caller asks again after
 * each change, because a further event or the end of some I/O may make the handler request the
 * work.
 */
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

/**
 * Returns the name of a `ctx.since` that was recorded as true just before the skipped `work` or the
 * `point`, and that this code does not call. The running code then lacks the path that it guards.
 */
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
  // `of` names the step's task or signal. A record omits it if it equals the key.
  const [was, is] = [record, facts].map(({ kind, of = key }) => STEP_KIND_TEXTS[kind](of));
  const message = `The step ${shown(name)} was recorded as ${was} but is now ${is}. ${KEEP_KIND}`;
  return new ReplayDivergedError(message, name, name);
}

/**
 * Returns an error if the step is now a map or a wait, although it once began as a step with an
 * undo. A step that was interrupted has no record of its own, only that of its undo. Maps and waits
 * cannot have undos, so such a record shows that the kind has changed.
 */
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

/** Whether a step is new: no record shows that it has begun, and no manual retry has reset it. */
function isUnrecorded({ engine, key, kind }: Step): boolean {
  const { journal } = engine;
  if (kind === "race" || journal.get(key) || journal.get(attachedKey(key, "undo"))) return false;
  return !isRepeated(engine, key);
}

/** Lists the new actions that the handler is about to take. */
function* departuresOf(flow: ReplayedWorkflow): Generator<Departure, void> {
  const { open, returnedAt } = flow;
  for (const step of open) {
    const { state, facts, name, key } = step;
    if (step.isLost) continue;
    // Recording a race's winner cannot be taken back, because it cancels and undoes the losers.
    if (state.is === "decided" && step.work.decidedAt) {
      yield { point: step.work.decidedAt, key };
    }
    const isUnstarted = state.is === "new" || state.is === "ready" || state.is === "blocked";
    // A callback is two steps: one draws its token, and one waits. A dry run starts nothing, so it
    // never gets to the wait of a new callback. The first step stands in for that wait.
    const isCallback = flow.host.isDry && facts.of === CALLBACK_SEED;
    const isCountedWait =
      (isWait(facts) || isCallback) && countsWaits(flow) && !step.work.isDueAtOnce;
    if ((isCountedWait || (isUnstarted && isWork(facts))) && isUnrecorded(step)) {
      yield { point: facts.askedAfter ?? START, key, step: name };
    }
  }
  if (returnedAt) yield { point: returnedAt, key: HANDLER_END };
}

/**
 * Checks the replay that collects the undos. That replay starts no step, so the handler is stuck at
 * any new step, and never registers the undos of the recorded steps after it.
 */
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

/**
 * In a strict replay for the undos, finds a step that needs its undo but has changed its kind. Such
 * a step registers no undo. It rejects with an error, but the handler may have caught that.
 */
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

/** Builds the result for a `departure` that skips `work`, with the message for the user. */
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
  const hasJustWaited = runtime.clock.now() - pausedAt < QUICK_REPLAYS_MS;
  return {
    error: new ReplayDivergedError(message, departure.step, work.name),
    timeoutMs: hasJustWaited || aborted ? 0 : ioTimeoutFor(flow, work),
    facts: marker === undefined ? path : { is: "since", name: marker },
    ...(flow.missing.isInDoubt(work) && { inDoubt: work }),
  };
}

/** Describes the divergence for the operator: all skipped steps, and the undos that may be lost. */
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
 * How long a replay waits for the handler's own I/O before it takes a recorded step for skipped.
 *
 * A record's `late` usually shows that I/O preceded the request, but not always. After
 * `await Promise.all([step, io])`, the next step is recorded as not late if the I/O ended first,
 * while in a replay the step ends first. So the I/O is bounded in another way: it took no longer
 * than the call of the handler had been running when it requested the recorded step.
 */
function ioTimeoutFor({ history }: Engine, { record, askedAfter, created }: RecordedStep): number {
  // The step was requested at the very start of the handler, so no I/O came before it.
  if (compare(askedAfter, START) === 0 && record.late === 0) return 0;
  const all = [...history.records.values()];
  // A record's `fence` identifies the attempt that wrote it last. A later attempt may have recorded
  // the end of a wait, so for a wait take the last attempt before its record was created.
  const earlier = all.map((other) => other.record.fence).filter((fence) => fence < created);
  const requestedBy = isWait(record) ? Math.max(...earlier) : record.fence;
  const starts = all
    .filter((other) => other.record.fence === requestedBy)
    // For a record that an earlier attempt created, use the time of its last write: a wait may have
    // begun days before this attempt.
    .map(({ record: { since, at, fence }, created }) => (created > fence ? (since ?? at) : at));
  return timeoutForIo(Math.max(0, (record.since ?? record.at) - Math.min(...starts)));
}
