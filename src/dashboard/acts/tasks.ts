/**
 * Carries out the dashboard's actions on tasks, such as retry, cancel and remove. A request names
 * its tasks in one of three ways: a list of selected tasks, a filter, or a group of similar errors.
 * The response (`Acted`) counts the changed tasks, lists those that could not be changed, and has a
 * cursor if the browser must send another request for the rest.
 *
 * A retry leaves out the tasks whose plans have *warnings* (something that a person should check
 * first) or *cautions* (work that would be repeated although it may have had its effect). `force`
 * applies as in the operations, and a group cannot be forced. `accept` includes the tasks that have
 * only the given warnings; the retry of each task checks that against the plan that it carries out.
 */

import { TASK_FILTER } from "../../app/operations/fields.ts";
import { emptyScope, type OperationInput } from "../../app/operations/operation.ts";
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { InvalidOptionsError, isEtaskError } from "../../base/errors.ts";
import { systemClock } from "../../base/time/clock.ts";
import {
  requireInteger,
  requireKnownKeys,
  requireOneOf,
  requireText,
  shown,
} from "../../base/values/options.ts";
import { readFailures } from "../../broker/queues/dead-letters.ts";
import { planRetry } from "../../broker/retry/plan.ts";
import {
  isAccepted,
  isSkipped,
  mayBeDone,
  type Risks,
  type Skips,
} from "../../broker/retry/refusal.ts";
import { addSkipped, type SkippedGroup, skippedTask } from "../../broker/retry/skipped.ts";
import type { Act, Acted, SeenTask, TaskAction, TaskQuery } from "../../client/contract.ts";
import type { ManyReport, RetryManyReport, TaskState } from "../../index.ts";
import { readBounded } from "../../store/bounded-reads.ts";
import { currentRevision } from "../../task/read/current-revision.ts";
import { readOutline } from "../../task/read/outline.ts";
import { readTask } from "../../task/read/task-reader.ts";
import { viewOf } from "../../task/read/view.ts";
import { isFinal, TASK_STATES } from "../../task/records/state.ts";
import { requireRight } from "../access.ts";
import { failuresWith, failureTest, groupFailures } from "../failure-groups.ts";
import { CHANGED_MAX, type Requester, runOperation } from "../operate.ts";
import { isWithin, resolveRange } from "../time-range.ts";

type BulkReport = Pick<ManyReport, "ids" | "cursor" | "requested"> &
  Partial<Pick<RetryManyReport, "warned" | "skippedFor">>;
type TaskAct = Extract<Act, { readonly action: TaskAction }>;
type SkippedTasks = Pick<Acted, "warned" | "cautioned" | "skippedFor">;
type FilterAct = Extract<TaskAct, { readonly filter: unknown }>;

/** Most task ids, and most refusals, that a response lists. */
const SHOWN_MAX = 20;
const GROUP_LENGTH_MAX = 10_000;
const SKIP_ALL = { skipWarnings: true, skipCautions: true };
const FILTERS = ["tab", ...Object.keys(TASK_FILTER)];
/** The tabs that can be acted on, with the state of their tasks if they have only one. */
const STATE_OF_TAB: Readonly<Record<string, TaskState | undefined>> = {
  recent: undefined,
  waiting: "pending",
  scheduled: "scheduled",
  running: "running",
  failed: "failed",
  all: undefined,
};

/** Builds the response for the changed `ids`. It counts all of them, and lists the first few. */
export function responseFor(ids: readonly string[], rest: Partial<Acted> = {}): Acted {
  const first = ids.slice(0, SHOWN_MAX);
  return { done: ids.length, refused: [], cursor: undefined, ids: first, ...rest };
}

/** An empty input is valid, and an empty tag must be refused. */
const KEPT_IF_EMPTY = ["input", "tag", "tags"];

/** The fields that have a value. Forms send an empty text for none. */
export function withoutEmptyFields(fields: object): OperationInput {
  const hasValue = ([name, value]: [string, unknown]) =>
    value !== undefined && (KEPT_IF_EMPTY.includes(name) || (value !== null && value !== ""));
  return Object.fromEntries(Object.entries(fields).filter(hasValue));
}

/** Runs the operation `name` on each selected task, or on those that a filter matches. */
export async function actOnTasks(
  requester: Requester,
  name: string,
  request: TaskAct,
): Promise<Acted> {
  const { action, reason, force, dryRun } = request;
  requireKnownKeys("change", request.change ?? {}, ["input", "queue", "priority", "in"]);
  if (request.change) requireRight(requester.visitor, "edit");
  // To run a task now is to edit its delay.
  const change =
    action === "run" ? { in: 0 } : request.change && withoutEmptyFields(request.change);
  if (!("tasks" in request)) return actOnFilter(requester, name, request, change);
  const selected = requireTasks(request.tasks);
  // The dry run of a single task is never refused, so this one has to say what would be.
  const skips = dryRun && !force ? SKIP_ALL : request;
  const { tasks, ...skipped } = await applySkips(requester, selected, skips, change ?? {});
  let requested = 0;
  const response = await actOnEach(tasks, async ({ id, revision: ifRevision }) => {
    const input = { ...change, ...withoutEmptyFields({ id, ifRevision, reason, force, dryRun }) };
    const { outcome } = await runOperation<{ outcome?: string }>(requester, name, input);
    if (outcome === "ended") throw new InvalidOptionsError("It has already ended.");
    if (outcome === "requested" || outcome === "already-requested") requested += 1;
  });
  return { ...response, ...skipped, ...(requested > 0 && { requested }) };
}

/** Runs the bulk variant of an operation: `tasks.retry` becomes `tasks.retryMany`. */
async function actOnFilter(
  requester: Requester,
  name: string,
  request: FilterAct,
  change?: OperationInput,
) {
  const { action, reason, dryRun, cursor, force, skipWarnings, skipCautions } = request;
  const filter = selectionOf(request.filter, action === "retry" ? [...FILTERS, "reason"] : FILTERS);
  if (action === "retry" && !["failed", "expired"].includes(`${filter.state ?? "failed"}`)) {
    throw new InvalidOptionsError(
      `A filter can retry only failed or expired tasks; got state ${filter.state}.`,
    );
  }
  const { tab } = request.filter;
  if (action === "remove" && tab === "failed" && filter.until !== undefined) {
    return removeFailed(requester, filter, request);
  }
  // A removal takes what its tab lists, and `recent` and `all` list every state.
  const listed = action === "remove" && tab ? { state: TASK_STATES, ...filter } : filter;
  // Bulk cancel and remove take `reason` as an option; the other actions take it inside `change`.
  const isReasonInChange = reason && action !== "cancel" && action !== "remove";
  const options = isReasonInChange ? { change: { ...change, reason } } : { change, reason };
  const input = withoutEmptyFields({
    filter: listed,
    ...options,
    dryRun,
    cursor,
    force,
    skipWarnings,
    skipCautions,
  });
  const report = await runOperation<BulkReport>(requester, `${name}Many`, input);
  const skipped = report.warned && { ...skippedOf(report.warned), skippedFor: report.skippedFor };
  return responseFor(report.ids, {
    cursor: report.cursor,
    requested: report.requested,
    ...skipped,
  });
}

/**
 * Removes what the tab `failed` lists. `removeMany` alone would also remove the tasks that were
 * created before `until`, but have failed after it.
 */
async function removeFailed(
  requester: Requester,
  filter: OperationInput,
  request: FilterAct,
): Promise<Acted> {
  const range = resolveRange(filter, systemClock.now());
  const input = withoutEmptyFields({ filter, cursor: request.cursor, dryRun: true });
  const { ids, cursor } = await runOperation<BulkReport>(requester, "tasks.removeMany", input);
  const found = await readBounded(requester.app.services.store, ids, async (id, store) => {
    const task = await readOutline(store, id);
    if (!task) return [];
    const { state, finishedAt, revision } = viewOf(task);
    return state === "failed" && isWithin(range, finishedAt) ? [{ id, revision }] : [];
  });
  const response = await actOnEach(found.flat(), async ({ id, revision: ifRevision }) => {
    if (!request.dryRun) await runOperation(requester, "tasks.remove", { id, ifRevision });
  });
  return { ...response, cursor };
}

/**
 * Retries one batch of the failed tasks in a group of similar errors. Only failures up to the
 * revision of the first request, or `asOf`, count, so a task that fails again is not retried again.
 * The cursor carries that revision.
 */
export async function retryGroup(
  requester: Requester,
  request: Extract<Act, { readonly action: "retryGroup" }>,
): Promise<Acted> {
  const { app } = requester;
  const { group, message, dryRun, cursor } = request;
  requireText("group", group, GROUP_LENGTH_MAX);
  if (message !== undefined) requireText("message", message, GROUP_LENGTH_MAX);
  const search = { text: request.text, since: request.since, until: request.until };
  const { text, ...range } = withoutEmptyFields(search);
  const matchesSearch = failureTest({
    ...resolveRange(range, systemClock.now()),
    text: text === undefined ? "" : requireText("text", text, GROUP_LENGTH_MAX),
  });
  const revision =
    cursor === undefined
      ? (requester.asOf ?? (await currentRevision(app.checkedStore)))
      : requireInteger("cursor", Number(cursor.split("/")[0]), 0, Number.MAX_SAFE_INTEGER);
  const { letters: failures, complete } = await readFailures(app.services.store, revision);
  const groups = await groupFailures(app.services.store, failures.filter(matchesSearch), requester);
  const found = groups.find(({ key, last }) => key === group && matchesSearch(last));
  const chosen =
    found && message
      ? await failuresWith(app.services.store, found, message, requester)
      : undefined;
  const members = (chosen ?? found?.failures ?? []).map(({ id }) => ({ id }));
  const { tasks, ...skipped } = await applySkips(requester, members, SKIP_ALL);
  const batch = tasks.slice(0, CHANGED_MAX);
  const nextCursor = tasks.length > batch.length || !complete ? `${revision}/` : undefined;
  const ids = batch.map(({ id }) => id);
  if (dryRun) return responseFor(ids, { cursor: nextCursor, ...skipped, done: tasks.length });
  const response = await actOnEach(batch, ({ id, revision: ifRevision }) =>
    runOperation(requester, "tasks.retry", withoutEmptyFields({ id, ifRevision })),
  );
  // Without any success there is no cursor, or the client would continue for ever.
  return { ...response, ...skipped, cursor: response.done > 0 ? nextCursor : undefined };
}

/**
 * Separates the tasks that `skipWarnings` or `skipCautions` leaves out. The others get the revision
 * of the plan that was judged, so that `force` applies to no later one.
 */
async function applySkips(
  { app, accepted }: Requester,
  tasks: readonly SeenTask[],
  skips: Skips,
  change: OperationInput = {},
): Promise<{ readonly tasks: readonly SeenTask[] } & SkippedTasks> {
  if (!skips.skipWarnings && !skips.skipCautions) return { tasks };
  const { store } = app.services;
  const edit = change.input === undefined ? {} : { input: { value: change.input } };
  const judged = await readBounded(store, tasks, async (seen, store) => {
    const task = await readTask(store, seen.id);
    const hasEnded = task?.state !== undefined && isFinal(task.state.state);
    const plan: Risks = hasEnded ? await planRetry(store, task, edit) : { warnings: [] };
    const revision = seen.revision ?? task?.revision;
    return {
      id: seen.id,
      ...(revision !== undefined && { revision }),
      ...(mayBeDone(plan) && { mayBeDone: true as const }),
      warnings: plan.warnings,
      cautions: plan.cautions ?? [],
      isLeftOut: isSkipped(plan, skips) && !isAccepted(seen.id, plan, accepted),
    };
  });
  const leftOut = judged.filter(({ isLeftOut }) => isLeftOut);
  const skippedFor = leftOut
    .map((task) => skippedTask(task.id, task, task.mayBeDone ?? false))
    .reduce<SkippedGroup[]>(addSkipped, []);
  return {
    tasks: judged.filter(({ isLeftOut }) => !isLeftOut),
    ...skippedOf(leftOut),
    ...(leftOut.length > 0 && { skippedFor }),
  };
}

/** Reports the skipped tasks: `warned` has all, and `cautioned` those without a warning. */
function skippedOf(warned: RetryManyReport["warned"]): SkippedTasks {
  const cautioned = warned.flatMap(({ id, revision, warnings }) =>
    warnings.length === 0 && revision !== undefined ? [{ id, revision }] : [],
  );
  return { warned: warned.map(({ id }) => id), cautioned };
}

/**
 * Applies `act` to the tasks concurrently. An etask error about one task is reported in `refused`;
 * a store error or an unexpected error fails the whole request.
 */
async function actOnEach(
  tasks: readonly SeenTask[],
  act: (task: SeenTask) => unknown,
): Promise<Acted> {
  const refused: { id: string; why: string }[] = [];
  const outcomes = await mapConcurrent(tasks, async (task) => {
    try {
      await act(task);
      return [task.id];
    } catch (error) {
      if (!isEtaskError(error) || error.code.startsWith("STORE")) throw error;
      refused.push({ id: task.id, why: error.message });
      return [];
    }
  });
  return responseFor(outcomes.flat(), { refused: refused.slice(0, SHOWN_MAX) });
}

/** The filter as the app takes it: a tab for a single state selects tasks in this state. */
function selectionOf(filter: TaskQuery, keys: readonly string[]): OperationInput {
  if (filter?.group) {
    throw new InvalidOptionsError("filter cannot select a group of errors: use retryGroup.");
  }
  if (filter?.tab === "workflows") {
    throw new InvalidOptionsError("filter cannot select workflows in progress: pass their ids.");
  }
  requireKnownKeys("filter", filter, keys);
  for (const [name, value] of Object.entries(filter)) {
    if (value === null || value === "") throw emptyScope(name, value);
  }
  const { tab, state, ...others } = filter;
  const ofTab = STATE_OF_TAB[requireOneOf("filter.tab", tab ?? "all", Object.keys(STATE_OF_TAB))];
  if (ofTab && state && state !== ofTab) {
    throw new InvalidOptionsError(
      `filter.tab ${shown(tab)} and filter.state ${shown(state)} contradict each other: omit one.`,
    );
  }
  const selection = withoutEmptyFields({ ...others, state: ofTab ?? state });
  if (Object.values(selection).some((value) => value !== false)) return selection;
  throw new InvalidOptionsError(
    "filter must select tasks by tab (waiting, scheduled, running, failed), " +
      "state, queue, name, tag, prefix or error.",
  );
}

function requireTasks(list: unknown): readonly SeenTask[] {
  if (!Array.isArray(list) || list.length === 0 || list.length > CHANGED_MAX) {
    throw new InvalidOptionsError(
      `tasks must be a list of 1 to ${CHANGED_MAX} tasks, each { id, revision }; got ${shown(list)}.`,
    );
  }
  for (const [index, task] of list.entries()) {
    // A task from an answer may be passed back whole.
    const isFromAnswer = task?.revision !== undefined && task.state !== undefined;
    if (!isFromAnswer) requireKnownKeys(`tasks[${index}]`, task, ["id", "revision"]);
  }
  return list;
}
