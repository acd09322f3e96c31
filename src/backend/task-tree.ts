/**
 * Builds the tree that shows a workflow to people: a task, its steps, the tasks of those steps, and
 * so on, all as of one revision. `readTree` reads the descendant tasks and each workflow's step
 * records into `Node`s, and `treeOf` turns those into views. An *undo* is the compensation that a
 * step has registered; it is shown as a step of its own.
 *
 * Steps that are tasks have records of their own; the results of other steps are stored with their
 * task. A function that runs for the first time has left no trace yet and is not shown. If one step
 * consists of many tasks, only some are shown, the most interesting ones first. Inputs and results
 * of the others are dropped, because there may be a thousand large ones.
 */

import { isDeepStrictEqual } from "node:util";
import { mapConcurrent } from "../base/async/map-concurrent.ts";
import { groupBy } from "../base/collections/group-by.ts";
import { shownPayload } from "../base/values/envelope.ts";
import { PastStore } from "../store/past-store.ts";
import { sizeOf } from "../store/range.ts";
import type { Revision, Store } from "../store/store.ts";
import { HistoryLostError } from "../store/store-errors.ts";
import { shownFailure, type TaskFailure } from "../task/failure.ts";
import { signalInKey, signalsRange } from "../task/keys/step-keys.ts";
import { currentRevision } from "../task/read/current-revision.ts";
import { LISTED_BYTES_MAX } from "../task/read/outline.ts";
import { type TaskBelow, tasksBelow } from "../task/read/steps-of.ts";
import { type ShownState, shownStateOf } from "../task/read/summary.ts";
import { isBeingRemoved, readTask, type StoredTask } from "../task/read/task-reader.ts";
import { type ResolvedView, resolvedOf, type TaskView, viewOf } from "../task/read/view.ts";
import { currentState, hasSteps } from "../task/records/current.ts";
import { inOrder } from "../task/records/mail.ts";
import { amendedEnd } from "../task/records/next-state.ts";
import type { SpecRecord } from "../task/records/records.ts";
import { isFinal, type TaskState } from "../task/records/state.ts";
import { isCallbackSeed } from "../task/steps/callback-token.ts";
import { isDiscarded } from "../task/steps/discarded-signals.ts";
import { stepOfTask, takeForgotten } from "../task/steps/forgotten-steps.ts";
import {
  chunkKey,
  type PassedSteps,
  racesIn,
  readJournal,
  readRaces,
  type StepKind,
  type StepRecord,
  type StoredStep,
} from "../task/steps/step-record.ts";
import { type TryView, tryViews } from "../task/steps/step-tries.ts";
import { hasSkippedUndos, isUndoInDoubt, isUndoOwed, undosIn } from "../task/steps/undo.ts";

/** Most tasks that are read; of a larger workflow only the first ones are shown. */
const TASKS_MAX = 20_000;
/** Most tasks that are shown for one step. */
const SHOWN_MAX = 10;
/** Most unread signals that are listed for one task. */
const UNREAD_MAX = 100;
/** Larger tasks are held without input and result, and read again only if they are shown. */
const SMALL_TASK_BYTES_MAX = 4_096;

/** A task with its steps. */
export interface TaskTree {
  readonly task: TaskView;
  /** When it entered its queue, and when it first started. */
  readonly queuedAt: Date;
  readonly startedAt: Date | undefined;
  /** In the order in which they started. */
  readonly steps: readonly StepView[];
  /** The names of signals that it has not read, in the order in which they came; at most 100. */
  readonly unread: readonly string[];
  /** A `ctx.race` in list form had a loser that it could not stop. */
  readonly loserContinues?: true;
}

/** A task with its steps as of `revision`. */
export interface WholeTree extends TaskTree {
  readonly revision: Revision;
  /** The workflow is too large, and some tasks are missing. */
  readonly partial?: true;
  /** The tasks of its steps exceed 32 MiB, so some of them come without input and result. */
  readonly valuesOmitted?: true;
}

/** A step of a task. */
export interface StepView {
  readonly name: string;
  readonly kind: StepKind;
  /** The name of the signal that it waits for. */
  readonly signal?: string;
  /** `open`: not finished. If the step is a task, the task's state says more. */
  readonly state: "open" | "done" | "failed";
  /** Time at which the step started. */
  readonly at: Date;
  readonly endedAt: Date | undefined;
  /** When a timer fires, the wait for a signal ends, or a function is tried again. */
  readonly until: Date | undefined;
  /** Why it has failed; while a function waits for its next try, why the last one did. */
  readonly error: TaskFailure | undefined;
  /** Once a function has failed: its first try and the latest ones, at most 11. */
  readonly tries?: readonly TryView[];
  /** Set if a person has given its result. */
  readonly resolved?: ResolvedView;
  /** It is the undo of the step with this name. */
  readonly undoes?: string;
  /** It has lost a race, and was stopped unless it had ended. */
  readonly lost?: true;
  /**
   * The step that the handler now asks for instead, although this one is done: the code has
   * changed, for example by a new name.
   */
  readonly instead: string | undefined;
  /** Number of its tasks by state, if the step is one task or several. */
  readonly counts: Readonly<Partial<Record<TaskState, number>>> | undefined;
  /** Like `counts`, by the dashboard's names for the states; absent if there is no difference. */
  readonly shownCounts?: Readonly<Partial<Record<ShownState, number>>>;
  /** The task, or some of many: failed ones first, then active ones, then others. */
  readonly tasks: readonly TaskTree[];
}

/** A task with its child tasks (`below`) and its step records by key. */
interface Node {
  readonly stored: StoredTask;
  readonly below: Node[];
  steps: ReadonlyMap<string, StoredStep>;
  /** The recorded steps that the handler no longer asks for, because its code has changed. */
  passed: PassedSteps["steps"];
  unread: readonly string[];
  /** The records of its races and undos. */
  special?: ReadonlyMap<string, StoredStep>;
}

/** Reads a task with its steps; `undefined` if it does not exist. */
export async function readTree(store: Store, id: string): Promise<WholeTree | undefined> {
  const task = await readTask(store, id);
  if (!task || isBeingRemoved(task)) return undefined;
  const revision = Math.max(task.readRevision, await currentRevision(store));
  const root: Node = { stored: task, below: [], steps: new Map(), passed: {}, unread: [] };
  const nodes = new Map([[id, root]]);
  // Ids below a task without steps may belong to unrelated tasks.
  const below = hasSteps(task.state) ? tasksBelow(store, id, revision) : [];
  const large = new Map<string, number>();
  for await (const { task: whole, entries } of below) {
    if (nodes.size > TASKS_MAX) break;
    const isLarge = sizeOf(entries) > SMALL_TASK_BYTES_MAX;
    if (isLarge) large.set(whole.id, sizeOf(entries));
    const stored = isLarge ? withoutPayloads(whole) : whole;
    const node: Node = { stored, below: [], steps: new Map(), passed: {}, unread: [] };
    nodes.get(parentOf(stored))?.below.push(node);
    nodes.set(stored.id, node);
  }
  const parents = [...nodes.values()].filter(({ stored }) => hasSteps(stored.state));
  await mapConcurrent(parents, async (node) => {
    const { id } = node.stored;
    const [{ steps, passed }, unread, raced] = await Promise.all([
      readJournal(store, id, revision),
      unreadSignalsOf(store, node.stored.spec, revision),
      readRaces(store, id, revision),
    ]);
    const [own, special] = [new Map(steps), new Map(raced.steps)];
    // Leave out "forgotten" steps, which were discarded so that they run again, and their tasks.
    const forgotten = new Map(takeForgotten(node.stored.spec, own));
    takeForgotten(node.stored.spec, special);
    const isKept = ({ stored }: Node) =>
      !forgotten.has(stepOfTask(stored.id.slice(id.length + 1), steps));
    const below = node.below.filter(isKept);
    Object.assign(node, { steps: own, passed: passed.steps, unread, special, below });
  });
  const tree = await withLargeValues(store, treeOf(root), large, revision);
  return { ...tree, ...(nodes.size > TASKS_MAX && { partial: true }) };
}

/**
 * Restores the inputs and results of the large tasks that appear in the tree, up to
 * `LISTED_BYTES_MAX` in total. `large` has the size of each such task by id.
 */
async function withLargeValues(
  store: Store,
  outline: TaskTree,
  large: ReadonlyMap<string, number>,
  revision: Revision,
): Promise<WholeTree> {
  let bytes = 0;
  const tree = await withPayloads(outline, (shown) => {
    bytes += large.get(shown.id) ?? 0;
    const isRead = large.has(shown.id) && bytes <= LISTED_BYTES_MAX;
    return isRead ? readView(store, shown, revision) : shown;
  });
  return { ...tree, revision, ...(bytes > LISTED_BYTES_MAX && { valuesOmitted: true }) };
}

/** The result of the step that has ended at `endedAt`, or the value of its signal. */
export async function readStepResult(
  store: Store,
  id: string,
  name: string,
  endedAt: number,
): Promise<unknown> {
  for (const [key, { record }] of (await readJournal(store, id)).steps) {
    // The result of this internal step would reveal the secret token of a callback.
    if (isCallbackSeed(record)) continue;
    if ((record.name ?? key) === name && record.at === endedAt) return shownPayload(record.result);
  }
  return undefined;
}

async function unreadSignalsOf(
  store: Store,
  { id, signalsAfter }: SpecRecord,
  revision: Revision,
): Promise<readonly string[]> {
  const { entries } = await store.range(signalsRange(id), { limit: UNREAD_MAX, revision });
  const kept = entries.filter((entry) => !isDiscarded(entry, signalsAfter));
  return inOrder(kept).map(({ key }) => signalInKey(key));
}

function withoutPayloads({ spec, state, ...task }: StoredTask): StoredTask {
  const { input: _input, ...restOfSpec } = spec;
  const summary = state?.state === "succeeded" ? amendedEnd(state, { result: undefined }) : state;
  return { ...task, spec: restOfSpec, state: summary };
}

/** Copies the tree, with each task replaced by what `view` returns for it. */
async function withPayloads(
  { task, steps, ...rest }: TaskTree,
  view: (task: TaskView) => TaskView | Promise<TaskView>,
): Promise<TaskTree> {
  return {
    task: await view(task),
    ...rest,
    steps: await mapConcurrent(steps, async (step) => ({
      ...step,
      tasks: await mapConcurrent(step.tasks, (each) => withPayloads(each, view)),
    })),
  };
}

/** Reads a task with its input and result. Returns `shown` if the revision was compacted. */
async function readView(store: Store, shown: TaskView, revision: Revision): Promise<TaskView> {
  try {
    const task = await readTask(new PastStore(store, () => Promise.resolve(revision)), shown.id);
    return task ? viewOf(task) : shown;
  } catch (error) {
    if (error instanceof HistoryLostError) return shown;
    throw error;
  }
}

function parentOf({ spec }: TaskBelow["task"]): string {
  return spec.parent?.id ?? "";
}

/** Builds the view of a task. Its steps come from its step records and from its child tasks. */
function treeOf(node: Node): TaskTree {
  const { stored, below, steps, special = new Map() } = node;
  const races = racesIn(special);
  const lost = new Set(races.flatMap((race) => race.lost));
  const stepNameOf = (child: Node) =>
    stepOfTask(child.stored.id.slice(stored.id.length + 1), steps);
  const byName = groupBy(below, stepNameOf);
  const names = [...new Set([...steps.keys(), ...byName.keys()])].filter(
    // The progress of a chunk is an internal detail.
    (name) => !(stored.spec.chunk && name === chunkKey(stored.spec)),
  );
  const firstOf = (name: string) => byName.get(name)?.[0]?.stored;
  const revisionOf = (name: string) =>
    firstOf(name)?.specRevision ?? steps.get(name)?.revision ?? 0;
  const sequenceOf = (name: string) => firstOf(name)?.spec.sequence ?? "";
  // Steps of the same millisecond are sorted by revision, and within one revision by their
  // sequence.
  names.sort(
    (a, b) => revisionOf(a) - revisionOf(b) || sequenceOf(a).localeCompare(sequenceOf(b), "en"),
  );
  const views = names.map((name) => ({
    ...stepViewOf(name, steps.get(name), byName.get(name) ?? []),
    instead: node.passed[name]?.instead,
    ...(lost.has(name) && { lost: true as const }),
  }));
  const task = viewOf(stored);
  return {
    task,
    ...startTimesOf(node, task),
    unread: node.unread,
    ...(races.some(({ continues }) => continues) && { loserContinues: true }),
    steps: [...views, ...undoViews(node)].sort((a, b) => a.at.getTime() - b.at.getTime()),
  };
}

/** When the task entered its queue, and when it first started. */
function startTimesOf({ stored: { spec }, steps }: Node, task: TaskView) {
  // compat(data): of a workflow that 0.3.0 has run, only the steps know the first start.
  const first = [...steps.values()].reduce(
    (ms, { record }) => Math.min(ms, record.began ?? ms),
    (task.firstStartedAt ?? task.startedAt)?.getTime() ?? Infinity,
  );
  return {
    queuedAt: new Date(Math.max(spec.createdAt, Math.min(spec.dueAt ?? 0, first))),
    startedAt: first === Infinity ? undefined : new Date(first),
  };
}

const CUT_OFF: TaskFailure = {
  name: "NotUndone",
  message: "The step was stopped without a result. Check manually what it has done.",
};

const SKIPPED: TaskFailure = {
  name: "UndoSkipped",
  message: "The undo did not run, because the task was cancelled without undos.",
};

const IN_DOUBT: TaskFailure = {
  name: "UndoInDoubt",
  message: "The undo had begun when the task was cancelled. Check manually what it has done.",
};

/**
 * Returns the undos that have run, are due or were skipped, in the order in which they run. An undo
 * that was only registered, or turned out to be needless, is left out.
 */
function undoViews({ stored: { spec, state }, special = new Map(), steps }: Node): StepView[] {
  const isSkipped = hasSkippedUndos(state);
  const undos = [...undosIn(special)]
    .filter(
      ([key, { record }]) =>
        !isSkipped || record.done || isUndoOwed(record, steps.get(key)?.record),
    )
    .map(([, stored]) => stored);
  // Finished undos come first, as they ended. The others follow, the last registered one first.
  const rank = ({ record, revision, created }: StoredStep) =>
    record.done ? revision : Number.MAX_SAFE_INTEGER - created;
  const lastAt = Math.max(spec.ending?.at ?? 0, ...undos.map(({ record }) => record.at));
  return undos
    .filter(({ record }) =>
      record.done ? record.result !== "needless" : isSkipped || (spec.ending ?? record.until),
    )
    .sort((one, other) => rank(one) - rank(other))
    .map((stored) => {
      const { name: undoes = "", done, result } = stored.record;
      const isInDoubt = isUndoInDoubt(stored.record, state);
      const error = isInDoubt ? IN_DOUBT : SKIPPED;
      // For display, a skipped or interrupted undo becomes a failed step, and an undo that is still
      // to run becomes an open step.
      const open = state && isSkipped ? { done: 1, at: state.at, error } : { since: lastAt };
      const more = done && !isInDoubt ? result === "cut-off" && { error: CUT_OFF } : open;
      const record = { ...stored.record, name: `undo of ${undoes}`, ...more };
      return { ...stepViewOf(undoes, { ...stored, record }, []), instead: undefined, undoes };
    });
}

/** Builds the view of one step from its record, if it has one, and from its tasks (`nodes`). */
function stepViewOf(
  name: string,
  storedSteps: StoredStep | undefined,
  nodes: readonly Node[],
): Omit<StepView, "instead"> {
  const record: Partial<StepRecord> = storedSteps?.record ?? {};
  const { kind = nodes.length > 1 ? "tasks" : "task", at, since = at, done } = record;
  const { failure, until } = record;
  const error = errorOf(record);
  const counts = countsOf(nodes.map(stateOf));
  const shownCounts = countsOf(nodes.map(({ stored }) => shownStateOf(stored)));
  const [first] = nodes;
  const tries = kind === "function" ? tryViews(record) : [];
  // For a step that is a single task, the task's state decides instead of the step's record.
  const own = kind === "task" && first ? currentState(first.stored.spec, first.stored.state) : null;
  const hasEnded = own ? isFinal(own.state) : done === 1;
  const succeeded = !own || own.state === "succeeded";
  const endedAt = hasEnded ? (own?.at ?? at) : undefined;
  return {
    name: record.name ?? name,
    kind,
    ...(kind === "signal" && { signal: record.of ?? record.name ?? name }),
    state: hasEnded ? (succeeded && !error ? "done" : "failed") : "open",
    at: new Date(first?.stored.spec.createdAt ?? record.firstAt ?? since ?? 0),
    endedAt: endedAt === undefined ? undefined : new Date(endedAt),
    until: until === undefined ? undefined : new Date(until),
    error: shownFailure(error ?? (hasEnded && !succeeded ? own?.error : failure)),
    ...(tries.length > 0 && { tries }),
    ...resolvedOf(own ?? record),
    counts: nodes.length === 0 ? undefined : counts,
    ...(kind === "tasks" && !isDeepStrictEqual(counts, shownCounts) && { shownCounts }),
    tasks: nodes
      .toSorted((a, b) => displayRank(a) - displayRank(b))
      .slice(0, SHOWN_MAX)
      .map(treeOf),
  };
}

/**
 * The error of a step. If a map runs several inputs per task, the failed input is added to the
 * message, because no task of its own shows it.
 */
function errorOf({ error, failedInput }: Partial<StepRecord>): TaskFailure | undefined {
  if (!error || failedInput === undefined) return error;
  return { ...error, message: `${error.message} (input ${failedInput})`.trimStart() };
}

function countsOf<State extends string>(states: readonly State[]): Partial<Record<State, number>> {
  const counts: Partial<Record<State, number>> = {};
  for (const state of states) counts[state] = (counts[state] ?? 0) + 1;
  return counts;
}

function stateOf({ stored: { spec, state } }: Node): TaskState {
  return currentState(spec, state).state;
}

/** Lower for tasks that should be shown first. */
function displayRank(node: Node): number {
  const state = stateOf(node);
  if (state === "succeeded") return 3;
  if (isFinal(state)) return 0;
  // In a rollout, the few items under way must not be hidden by those that still wait.
  return state === "running" || node.below.length > 0 ? 1 : 2;
}
