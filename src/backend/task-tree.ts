/**
 * Builds the tree that shows a workflow to people: a task, its steps, the tasks of those steps, and
 * so on, all as of one revision. `readTree` reads the descendant tasks and each workflow's step
 * records into `Node`s, and `treeOf` turns those into views.
 *
 * A `ctx.step` has no record during its first try, and is not shown. Of a step with many tasks,
 * only some are shown. Inputs and results of the others are dropped, because there may be a
 * thousand large ones.
 */

import { isDeepStrictEqual } from "node:util";
import { mapConcurrent } from "../base/async/map-concurrent.ts";
import { shownPayload } from "../base/values/envelope.ts";
import { ignoreLostHistory } from "../coordination/until-keys.ts";
import { PastStore } from "../store/past-store.ts";
import { sizeOf } from "../store/range.ts";
import type { Revision, Store } from "../store/store.ts";
import { shownFailure, type TaskFailure } from "../task/failure.ts";
import { signalInKey, signalsRange } from "../task/keys/step-keys.ts";
import { currentRevision } from "../task/read/current-revision.ts";
import { LISTED_BYTES_MAX } from "../task/read/outline.ts";
import { tasksBelow } from "../task/read/steps-of.ts";
import { type ShownState, shownStateOf } from "../task/read/summary.ts";
import { isBeingRemoved, readTask, type StoredTask } from "../task/read/task-reader.ts";
import { dateOf, type ResolvedView, resolvedOf, type TaskView, viewOf } from "../task/read/view.ts";
import { currentState, hasSteps } from "../task/records/current.ts";
import { amendedEnd } from "../task/records/next-state.ts";
import type { SpecRecord } from "../task/records/records.ts";
import { inOrder } from "../task/records/signal-records.ts";
import { isFinal, type TaskState } from "../task/records/state.ts";
import { isCallbackSeed } from "../task/steps/callback-token.ts";
import { isDiscarded } from "../task/steps/discarded-signals.ts";
import { extractForgotten, stepOfTask } from "../task/steps/forgotten-steps.ts";
import { isPaused } from "../task/steps/paused.ts";
import {
  chunkKey,
  type HistoryNotes,
  isWait,
  racesIn,
  readJournal,
  readRaces,
  type StepKind,
  type StepRecord,
  type StoredStep,
} from "../task/steps/step-record.ts";
import { type TryView, tryViews } from "../task/steps/step-tries.ts";
import { undosAsSteps } from "./undo-steps.ts";

/** Most tasks that are read; of a larger workflow only the first ones are shown. */
const TASKS_MAX = 20_000;
/** Most tasks that are shown for one step. */
const SHOWN_MAX = 10;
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
  /** The workflow is paused here. `requested` is the step that its code requests instead. */
  readonly diverged?: { readonly requested?: string };
  /** It has lost a race, and was stopped unless it had ended. */
  readonly lost?: true;
  /** Of an open sleep or wait for a signal: since when its workflow has been ending without it. */
  readonly droppedAt?: Date;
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

/** A task with what was read about it. The records are by key. */
interface Node {
  readonly stored: StoredTask;
  children: Node[];
  steps: ReadonlyMap<string, StoredStep>;
  racesAndUndos: ReadonlyMap<string, StoredStep>;
  /** The recorded steps that the handler no longer asks for, because its code has changed. */
  obsoleteSteps: HistoryNotes["steps"];
  diverged?: HistoryNotes["diverged"];
  unread: readonly string[];
}

function nodeOf(stored: StoredTask): Node {
  const none = new Map<string, StoredStep>();
  return { stored, children: [], steps: none, racesAndUndos: none, obsoleteSteps: {}, unread: [] };
}

/** Reads a task with its steps; `undefined` if it does not exist. */
export async function readTree(store: Store, id: string): Promise<WholeTree | undefined> {
  const task = await readTask(store, id);
  if (!task || isBeingRemoved(task)) return undefined;
  const revision = Math.max(task.readRevision, await currentRevision(store));
  const root = nodeOf(task);
  const nodes = new Map([[id, root]]);
  // Ids below a task without steps may belong to unrelated tasks.
  const descendants = hasSteps(task.state) ? tasksBelow(store, id, revision) : [];
  const largeTaskBytes = new Map<string, number>();
  for await (const { task: descendant, entries } of descendants) {
    if (nodes.size > TASKS_MAX) break;
    const isLarge = sizeOf(entries) > SMALL_TASK_BYTES_MAX;
    if (isLarge) largeTaskBytes.set(descendant.id, sizeOf(entries));
    const node = nodeOf(isLarge ? withoutPayloads(descendant) : descendant);
    nodes.get(descendant.spec.parent?.id ?? "")?.children.push(node);
    nodes.set(descendant.id, node);
  }
  const workflows = [...nodes.values()].filter(({ stored }) => hasSteps(stored.state));
  await mapConcurrent(workflows, (node) => loadSteps(store, node, revision));
  // Only the large tasks that appear in the tree get their inputs and results back, up to a total.
  let bytes = 0;
  const tree = await withPayloads(treeOf(root), (shown) => {
    bytes += largeTaskBytes.get(shown.id) ?? 0;
    const isRead = largeTaskBytes.has(shown.id) && bytes <= LISTED_BYTES_MAX;
    return isRead ? readView(store, shown, revision) : shown;
  });
  return {
    ...tree,
    revision,
    ...(bytes > LISTED_BYTES_MAX && { valuesOmitted: true }),
    ...(nodes.size > TASKS_MAX && { partial: true }),
  };
}

/** Fills in a workflow's node, without the steps that were discarded so that they run again. */
async function loadSteps(store: Store, node: Node, revision: Revision): Promise<void> {
  const { id, spec } = node.stored;
  const [journal, unread, races] = await Promise.all([
    readJournal(store, id, revision),
    unreadSignalsOf(store, spec, revision),
    // Undos are stored in the same key range as races.
    readRaces(store, id, revision),
  ]);
  const [steps, racesAndUndos] = [new Map(journal.steps), new Map(races.steps)];
  // These calls delete the discarded records from the maps.
  const discarded = new Map(extractForgotten(spec, steps));
  extractForgotten(spec, racesAndUndos);
  const children = node.children.filter(
    ({ stored }) => !discarded.has(stepOfTask(stored.id.slice(id.length + 1), journal.steps)),
  );
  const { steps: obsoleteSteps, diverged } = journal.notes;
  Object.assign(node, { children, steps, racesAndUndos, obsoleteSteps, diverged, unread });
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
  const past = new PastStore(store, () => Promise.resolve(revision));
  const task = await readTask(past, shown.id).catch(ignoreLostHistory);
  return task ? viewOf(task) : shown;
}

/** Builds the view of a task. Its steps come from its step records and from its child tasks. */
function treeOf(node: Node): TaskTree {
  const { stored, children, steps, racesAndUndos } = node;
  const races = racesIn(racesAndUndos);
  const lost = new Set(races.flatMap((race) => race.lost));
  const stepNameOf = (child: Node) =>
    stepOfTask(child.stored.id.slice(stored.id.length + 1), steps);
  const byName = Map.groupBy(children, stepNameOf);
  const names = [...new Set([...steps.keys(), ...byName.keys()])].filter(
    // Hide the internal step in which a chunk (a task with several inputs) records its progress.
    (name) => !(stored.spec.chunk && name === chunkKey(stored.spec)),
  );
  const firstOf = (name: string) => byName.get(name)?.[0]?.stored;
  const revisionOf = (name: string) =>
    firstOf(name)?.specRevision ?? steps.get(name)?.revision ?? 0;
  const sequenceOf = (name: string) => firstOf(name)?.spec.sequence ?? "";
  // This orders the steps of the same millisecond, because the sort by time below is stable.
  names.sort(
    (a, b) => revisionOf(a) - revisionOf(b) || sequenceOf(a).localeCompare(sequenceOf(b), "en"),
  );
  const views = names.map((name) => ({
    ...stepViewOf(name, steps.get(name), byName.get(name) ?? []),
    instead: node.obsoleteSteps[name]?.instead,
    ...divergenceAt(steps.get(name)?.record.name ?? name, node),
    ...(lost.has(name) && { lost: true as const }),
  }));
  const undos = undosAsSteps(stored, racesAndUndos, steps).map(({ undoes, step }) => {
    return { ...stepViewOf(undoes, step, []), instead: undefined, undoes };
  });
  const task = viewOf(stored);
  return {
    task,
    ...startTimesOf(node, task),
    unread: node.unread,
    ...(races.some(({ continues }) => continues) && { loserContinues: true }),
    steps: [...views.map((view) => withDrop(view, stored, task)), ...undos].sort(
      (a, b) => a.at.getTime() - b.at.getTime(),
    ),
  };
}

/** A cancel, a rollback or the end of a workflow leaves the records of its waits open. */
function withDrop(step: StepView, { spec }: StoredTask, task: TaskView): StepView {
  if (step.state !== "open" || !isWait(step)) return step;
  const droppedAt = dateOf(spec.ending?.at) ?? task.cancel?.at ?? task.finishedAt;
  return droppedAt ? { ...step, droppedAt } : step;
}

/** The field `diverged`, if the workflow is paused at the step with this name. */
function divergenceAt(name: string, { stored, diverged }: Node): Pick<StepView, "diverged"> {
  const { state } = stored;
  // The note counts only if the last attempt has written it.
  if (!diverged || !isPaused(state) || diverged.takenAt !== state?.takenAt) return {};
  if (diverged.is !== "path") return diverged.name === name ? { diverged: {} } : {};
  const { recorded, requested } = diverged;
  return recorded === name ? { diverged: requested === undefined ? {} : { requested } } : {};
}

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

/** Builds the view of one step from its record, if it has one, and from its tasks (`nodes`). */
function stepViewOf(
  name: string,
  step: StoredStep | undefined,
  nodes: readonly Node[],
): Omit<StepView, "instead"> {
  const record: Partial<StepRecord> = step?.record ?? {};
  const { kind = nodes.length > 1 ? "tasks" : "task", at, since = at, done } = record;
  const { failure: errorOfLastTry, until } = record;
  const error = errorOf(record);
  const counts = countsOf(nodes.map(stateOf));
  const shownCounts = countsOf(nodes.map(({ stored }) => shownStateOf(stored)));
  const [first] = nodes;
  const tries = kind === "function" ? tryViews(record) : [];
  // For a step that is a single task, the task's state decides instead of the step's record.
  const onlyTask = kind === "task" ? first?.stored : undefined;
  const child = onlyTask && currentState(onlyTask.spec, onlyTask.state);
  const hasEnded = child ? isFinal(child.state) : done === 1;
  const hasChildFailed = child && hasEnded && child.state !== "succeeded";
  const endState = hasChildFailed || error ? "failed" : "done";
  const endedAt = hasEnded ? (child?.at ?? at) : undefined;
  return {
    name: record.name ?? name,
    kind,
    ...(kind === "signal" && { signal: record.of ?? record.name ?? name }),
    state: hasEnded ? endState : "open",
    at: new Date(first?.stored.spec.createdAt ?? record.firstAt ?? since ?? 0),
    endedAt: endedAt === undefined ? undefined : new Date(endedAt),
    until: until === undefined ? undefined : new Date(until),
    error: shownFailure(error ?? (hasChildFailed ? child.error : errorOfLastTry)),
    ...(tries.length > 0 && { tries }),
    ...resolvedOf(child ?? record),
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
  // Among many tasks, the few that are under way must not be hidden by those that still wait.
  return state === "running" || node.children.length > 0 ? 1 : 2;
}
