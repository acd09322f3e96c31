import { InvalidOptionsError, isEtaskError } from "../../base/errors.ts";
import { inLanes } from "../../base/lanes.ts";
import {
  requireInteger,
  requireKnownKeys,
  requireOneOf,
  requireText,
  shown,
} from "../../base/options.ts";
import { readFailures } from "../../broker/queues/dead-letters.ts";
import type {
  Act,
  Acted,
  SeenTask,
  TaskAction,
  TaskEdit,
  TaskQuery,
} from "../../client/contract.ts";
import type {
  EditOptions,
  ManyOptions,
  ManyProgress,
  ManyReport,
  Revision,
  TaskState,
} from "../../index.ts";
import { currentRevision } from "../../task/read/current-revision.ts";
import { groupFailures } from "../failure-groups.ts";
import { type ActionHandler, type ActWorld, acted, ifSeen, isGiven } from "./act.ts";

const TASKS_MAX = 1_000;
const REFUSED_SHOWN = 20;
const GROUP_LENGTH_MAX = 10_000;
const CHANGES = ["input", "queue", "priority", "in"];
const FILTERS = ["tab", "state", "queue", "name", "prefix", "error", "since", "until"];
/** The tabs that can be acted on, with the state of their tasks if they have only one. */
const STATE_OF_TAB: Readonly<Record<string, TaskState | undefined>> = {
  recent: undefined,
  waiting: "pending",
  scheduled: "scheduled",
  running: "running",
  failed: "failed",
  all: undefined,
};

type Given = Extract<Act, { readonly action: TaskAction }>;

/** The actions on one task, each on condition that it is unchanged since the user saw it. */
const ONE: Readonly<
  Record<TaskAction, (world: ActWorld, seen: SeenTask, given: Given) => unknown>
> = {
  cancel: async ({ app, by }, { id, ...seen }, { reason }) => {
    const note = { ...(reason && { reason }), ...(by && { by }) };
    const { outcome } = await app.tasks.cancel(id, { ...note, ...ifSeen(seen) });
    if (outcome === "ended") throw new InvalidOptionsError("It has already ended.");
  },
  retry: ({ app }, { id, ...seen }, { change }) =>
    app.tasks.retry(id, { ...editOf(change), ...ifSeen(seen) }),
  remove: ({ app }, { id, ...seen }) => app.tasks.remove(id, ifSeen(seen)),
  run: ({ app }, { id, ...seen }) => app.tasks.edit(id, { in: 0, ...ifSeen(seen) }),
  edit: ({ app }, { id, ...seen }, { change }) =>
    app.tasks.edit(id, { ...editOf(change), ...ifSeen(seen) }),
};

/** An action on selected tasks, or on all that match a filter. */
function handlerOf(action: TaskAction, right: ActionHandler<Given>["right"]): ActionHandler<Given> {
  return {
    right,
    act: (world, given) => {
      requireKnownKeys("change", given.change ?? {}, CHANGES);
      if (!("tasks" in given)) return toAll(world, action, given);
      return toEach(requireTasks(given.tasks), async (seen) => {
        if (given.change?.input !== undefined) await requireWholeInput(world, seen.id);
        await ONE[action](world, seen, given);
      });
    },
  };
}

/** @throws InvalidOptionsError if `redact` hides a part of the task's input from the user. */
async function requireWholeInput({ app, altersInput }: ActWorld, id: string): Promise<void> {
  const task = altersInput && (await app.tasks.get(id));
  if (!task || !altersInput(task)) return;
  throw new InvalidOptionsError(
    `Parts of the input of ${id} are hidden from you, and a new input would overwrite them. ` +
      "Leave the input out, or change it with etask tasks edit.",
  );
}

/** The actions on tasks. */
export const TASK_ACTION_HANDLERS: Readonly<Record<TaskAction, ActionHandler<Given>>> & {
  readonly retryGroup: ActionHandler<Extract<Act, { readonly action: "retryGroup" }>>;
  readonly enqueue: ActionHandler<Extract<Act, { readonly action: "enqueue" }>>;
} = {
  cancel: handlerOf("cancel", "cancel"),
  retry: handlerOf("retry", "retry"),
  remove: handlerOf("remove", "remove"),
  run: handlerOf("run", "edit"),
  edit: handlerOf("edit", "edit"),
  retryGroup: {
    right: "retry",
    act: async (world, { group, dryRun, cursor }) => {
      const { app } = world;
      requireText("group", group, GROUP_LENGTH_MAX);
      const until = cursor === undefined ? await currentRevision(app.store) : untilOf(cursor);
      const { letters, complete } = await readFailures(app.store, until);
      const groups = await groupFailures(app.store, letters, world);
      const { letters: alike = [] } = groups.find(({ key }) => key === group) ?? {};
      const some = alike.slice(0, TASKS_MAX);
      const rest = { cursor: alike.length > some.length || !complete ? `${until}/` : undefined };
      const ids = some.map(({ id }) => id);
      if (dryRun) return acted(ids, { ...rest, done: alike.length });
      const done = await toEach(some, ({ id }) => app.tasks.retry(id));
      // Without any success there is no cursor, or the client would continue for ever.
      return { ...done, ...(done.done > 0 && rest) };
    },
  },
  enqueue: {
    right: "enqueue",
    act: async ({ app }, { name, input, queue, in: delay }) => {
      const options = { ...(isGiven(queue) && { queue }), ...(isGiven(delay) && { in: delay }) };
      const { id } = await app.enqueue(name, input, options);
      return acted([id]);
    },
  },
};

async function toEach<T extends SeenTask>(
  tasks: readonly T[],
  act: (task: T) => unknown,
): Promise<Acted> {
  const refused: { id: string; why: string }[] = [];
  const outcomes = await inLanes(tasks, async (task) => {
    try {
      await act(task);
      return [task.id];
    } catch (error) {
      if (!isEtaskError(error) || error.code.startsWith("STORE")) throw error;
      refused.push({ id: task.id, why: error.message });
      return [];
    }
  });
  return acted(outcomes.flat(), { refused: refused.slice(0, REFUSED_SHOWN) });
}

/**
 * A retry continues with the revision at which it began: tasks that fail again do so after it, so
 * each task is retried only once.
 */
function untilOf(cursor: string): Revision {
  return requireInteger("cursor", Number(cursor.split("/")[0]), 0, Number.MAX_SAFE_INTEGER);
}

/** A thousand at a time, so that the user sees the progress and can stop. */
async function toAll(
  world: ActWorld,
  action: TaskAction,
  given: Extract<Given, { readonly filter: unknown }>,
): Promise<Acted> {
  const { app, by } = world;
  const { dryRun = false, cursor, change, reason } = given;
  const fits = selectionOf(given.filter);
  const page = { limit: TASKS_MAX, ...(cursor && { cursor }) };
  if (change?.input !== undefined && world.altersInput) {
    const ids = new Set<string>();
    const onProgress = (found: ManyProgress) => {
      for (const id of found.ids) ids.add(id);
    };
    const would = await many({ ...page, dryRun: true, ...(action === "edit" && { onProgress }) });
    for (const id of would.ids) ids.add(id);
    await inLanes([...ids], (id) => requireWholeInput(world, id));
  }
  const report = await many({ ...page, dryRun });
  return acted(report.ids, { done: report.done, cursor: report.cursor });

  async function many(options: ManyOptions): Promise<ManyReport> {
    switch (action) {
      case "cancel":
        return app.tasks.cancelMany(fits, {
          ...options,
          ...(reason && { reason }),
          ...(by && { by }),
        });
      case "remove":
        return app.tasks.removeMany(fits, options);
      case "run":
        return app.tasks.editMany(fits, { in: 0 }, options);
      case "edit":
        return app.tasks.editMany(fits, editOf(change), options);
      case "retry": {
        const { state, ...chosen } = fits;
        if (state !== undefined && state !== "failed") {
          throw new InvalidOptionsError(
            `A filter can retry only failed tasks; got state ${state}.`,
          );
        }
        const { retried, ids, cursor } = await app.tasks.retryMany({
          ...{ ...chosen, ...options },
          ...(change && { change: editOf(change) }),
        });
        return { done: retried, skipped: 0, ids, cursor };
      }
    }
  }
}

/** The filter as the app takes it: a tab for a single state selects tasks in this state. */
function selectionOf(filter: TaskQuery): Readonly<Record<string, unknown>> {
  if (filter?.group) {
    throw new InvalidOptionsError("filter cannot select a group of errors: use retryGroup.");
  }
  if (filter?.tab === "workflows") {
    throw new InvalidOptionsError("filter cannot select workflows in progress: pass their ids.");
  }
  requireKnownKeys("filter", filter, FILTERS);
  const { tab, state, ...others } = filter;
  const ofTab = STATE_OF_TAB[requireOneOf("filter.tab", tab || "all", Object.keys(STATE_OF_TAB))];
  if (ofTab && state && state !== ofTab) {
    throw new InvalidOptionsError(
      `filter.tab ${shown(tab)} and filter.state ${shown(state)} contradict each other: omit one.`,
    );
  }
  const members = Object.entries({ ...others, state: ofTab ?? state }).filter(
    ([, value]) => value !== undefined && value !== "",
  );
  if (members.length > 0) return Object.fromEntries(members);
  throw new InvalidOptionsError(
    "filter must select tasks by tab (waiting, scheduled, running, failed), " +
      "state, queue, name, prefix or error.",
  );
}

function requireTasks(given: unknown): readonly SeenTask[] {
  if (!Array.isArray(given) || given.length === 0 || given.length > TASKS_MAX) {
    throw new InvalidOptionsError(
      `tasks must be a list of 1 to ${TASKS_MAX} tasks, each { id, revision }; got ${shown(given)}.`,
    );
  }
  for (const [index, task] of given.entries()) {
    // A task from an answer may be passed back whole.
    const isFromAnswer = task?.revision !== undefined && task.state !== undefined;
    if (!isFromAnswer) requireKnownKeys(`tasks[${index}]`, task, ["id", "revision"]);
  }
  return given;
}

function editOf(change: TaskEdit | undefined): EditOptions {
  const { input, queue, priority, in: delay } = change ?? {};
  return {
    ...(input !== undefined && { input }),
    ...(isGiven(queue) && { queue }),
    ...(priority !== undefined && { priority }),
    ...(isGiven(delay) && { in: delay }),
  };
}
