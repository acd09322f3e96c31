/**
 * Variants: tasks that were derived without a name of their own.
 *
 * An app has one task of each name, and its workers run that one. So a variant that no app lists is
 * the listed task with other options. Of these, the time limit and the retry policy are stored with
 * each of its tasks, because workers would take them from their own definition.
 */
import { bindLike, type Named } from "./bindings.ts";
import type { DelayOptions, TaskOptions } from "./enqueue-options.ts";
import { TaskUnboundError } from "./enqueuer.ts";
import { type RetryOptions, resolveRetry, type StoredRetryOptions } from "./retry-policy.ts";

interface Derived {
  readonly base: Named;
  readonly changes: TaskOptions;
}

const DERIVED = new WeakMap<Named, Derived>();
const LISTED = new WeakSet<Named>();

/** Notes that an app lists the task, so its workers know this definition. */
export function noteListed(task: Named): void {
  LISTED.add(task);
}

/** Notes what a task was derived from. Without a name of its own, it belongs to the same apps. */
export function noteDerived(task: Named, base: Named, extension: TaskOptions): void {
  if (task.name !== base.name) return;
  const given = Object.entries(extension).filter(([, value]) => value !== undefined);
  DERIVED.set(task, { base, changes: Object.fromEntries(given) });
  bindLike(task, [base]);
}

/**
 * The options that a variant changes of the task that workers have; `undefined` for other tasks.
 *
 * @throws TaskUnboundError (`TASK_UNBOUND`) if it changes what only a listed task can.
 */
export function changesOf(task: Named): TaskOptions | undefined {
  let changes: TaskOptions | undefined;
  let at = task;
  for (let each = DERIVED.get(at); each && !LISTED.has(at); each = DERIVED.get(at)) {
    const member = unstorableIn(each.changes);
    if (member !== undefined) {
      if (isListed(each.base)) throw needsName(task, member);
      // No app here lists its base, so it may be a full definition that other processes list.
      break;
    }
    changes = { ...each.changes, ...changes };
    at = each.base;
  }
  return changes;
}

/** A call's policy keeps the `noRetry` of its variant, as it does that of a definition. */
function withNoRetry(own: StoredRetryOptions, { noRetry }: RetryOptions = {}): RetryOptions {
  return noRetry && typeof own === "object" && !own.noRetry ? { ...own, noRetry } : own;
}

/** The options of a call, with those of a variant that workers would not take from it. */
export function withChanges<Options extends Pick<DelayOptions, "retry" | "timeout">>(
  task: Named,
  given: Options,
): Options {
  const changes = changesOf(task);
  if (changes?.retry === undefined && changes?.timeout === undefined) return given;
  const retry = given.retry ? withNoRetry(given.retry, changes.retry) : changes.retry;
  const timeout = given.timeout ?? changes.timeout;
  return { ...given, ...(retry && { retry }), ...(timeout !== undefined && { timeout }) };
}

/** The error for a variant whose `member` cannot be stored with its tasks. */
export function needsName({ name }: Named, member: string): TaskUnboundError {
  return new TaskUnboundError(
    `Task ${name} was derived with a different ${member}, but workers run the definition that ` +
      "the app lists under this name. Give the derived task its own name and add it to " +
      "createApp({ tasks: [...] }).",
  );
}

/** Whether an app lists the task, or one of the same name from which it was derived. */
export function isListed(task: Named): boolean {
  for (let at: Named | undefined = task; at; at = DERIVED.get(at)?.base) {
    if (LISTED.has(at)) return true;
  }
  return false;
}

/** The first change that cannot be stored with a task, because it is code or affects the worker. */
function unstorableIn(changes: TaskOptions): string | undefined {
  const members = ["run", "mapError", "isolate", "onFailed", "replay"];
  const member = members.find((each) => each in changes);
  if (member !== undefined || !changes.retry) return member;
  const { backoff, retryIf, noRetryClasses } = resolveRetry(changes.retry);
  if (retryIf) return "retry.retryIf";
  if (backoff) return "function in retry.backoff";
  return noRetryClasses.length > 0 ? "class in retry.noRetry" : undefined;
}
