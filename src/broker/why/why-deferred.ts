/**
 * Explains for `why` a "deferred" task: one that stays scheduled until other work has ended. After
 * a retry, that is the child tasks or `onFailed` hooks of its earlier run. With `unique.replace`,
 * it is the task that it replaces, or that task's "zombie": a handler that runs on after its
 * attempt has ended.
 */
import { firstFew } from "../../base/text/first-few.ts";
import type { Store } from "../../store/store.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import type { TaskView } from "../../task/read/view.ts";
import { isUndoing } from "../../task/records/current.ts";
import { untilStopped } from "../moves/defer.ts";
import { type Awaited, OPEN_MAX, readAwaited } from "../retry/deferral.ts";
import { because, type WhyReason, withoutStep, withStepOf } from "./reason.ts";
import type { StepSearch } from "./step-search.ts";
import { whyZombie } from "./why-zombie.ts";

/** Names what a deferred task waits for. */
export async function whyDeferred(
  store: Store,
  task: StoredTask,
  { dueAt }: TaskView,
  search: StepSearch | undefined,
): Promise<WhyReason> {
  const awaited = await readAwaited(store, task);
  const due = dueAt ? `, but not before ${dueAt.toISOString()}` : "";
  switch (awaited.is) {
    case "steps":
      return whyOpenSteps(awaited.steps, due, search);
    case "hooks":
      return whyHooks(awaited);
    case "replaced": {
      const { id } = awaited;
      const text = `It waits for ${untilStopped(id)}, and starts then${due}`;
      return because("earlier-steps", text, `etask tasks why ${id}`);
    }
    case "zombie":
      return whyZombie(store, awaited);
    case "nothing": {
      const text = "The tasks that it waited for have ended, and the Beat has not queued it yet";
      return because("earlier-steps", text);
    }
  }
}

/** Lists the open tasks of the earlier run, and explains one: preferably one that is active. */
async function whyOpenSteps(open: readonly StoredTask[], due: string, search?: StepSearch) {
  const active = open.find(({ state }) => state?.state === "running" || isUndoing(state));
  const step = active ?? (open[0] as StoredTask);
  const ids = [...new Set([step, ...open])].map(({ id }) => id);
  const names = ids.length < OPEN_MAX ? firstFew(ids, 5) : `${step.id} and many others`;
  const why = isUndoing(step.state) ? await search?.explain(step) : undefined;
  const doing = why ? `is undoing its steps. ${withoutStep(why).text}` : "is being cancelled";
  const text =
    `It starts when these tasks of its earlier run have ended${due}: ${names}. ` +
    `${step.id} ${doing}`;
  const remedy = why?.remedy ? why : (`etask tasks why ${step.id}` as const);
  return withStepOf(because("earlier-steps", text, remedy, why?.limit), why ?? {});
}

/** Names one awaited hook: the task's own, or else that of a child whose step was discarded. */
function whyHooks({ own, forgotten: [failure] }: Awaited & { readonly is: "hooks" }): WhyReason {
  const id = (own[0] ?? failure?.hooks[0])?.id;
  const of = own.length === 0 && failure ? ` of task ${failure.task.id}` : "";
  const isCancelled = own.length > 0 || failure?.isRetried;
  const end = isCancelled ? "has stopped, which is being cancelled" : "has ended";
  const text = `It starts when the onFailed hook ${id}${of} ${end}`;
  return because("earlier-steps", text, `etask tasks why ${id}`);
}
