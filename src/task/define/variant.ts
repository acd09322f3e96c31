/**
 * Handles *variants*: tasks that were derived without a name of their own, such as
 * `resize.derive({ timeout: "5m" })`.
 *
 * An app *lists* one task of each name in `createApp({ tasks })`, and its workers run that
 * definition. They know nothing of an unlisted variant, so whatever it changes must be stored with
 * each task that it enqueues. Most options are stored anyway. `timeout` and `retry` are normally
 * read from the worker's definition, so {@link withChanges} adds them to the options of the call.
 * Code, such as another `run`, cannot be stored, and enqueueing such a variant throws.
 */
import { bindToSources, type Named } from "./bindings.ts";
import type { DelayOptions, TaskOptions } from "./enqueue-options.ts";
import { TaskUnboundError } from "./enqueuer.ts";
import {
  type RetryOptions,
  resolveRetry,
  type StoredRetryOptions,
  withAttempts,
} from "./retry-policy.ts";

interface Derived {
  readonly base: Named;
  readonly changes: TaskOptions;
}

/** For each variant, the task that it was derived from and what it changed. */
const DERIVED = new WeakMap<Named, Derived>();
const LISTED = new WeakSet<Named>();

/** Notes that an app lists the task, so its workers know this definition. */
export function markKnownToWorkers(task: Named): void {
  LISTED.add(task);
}

/** Records a derived task if it is a variant. Its calls then go to its base's apps. */
export function noteDerived(task: Named, base: Named, extension: TaskOptions): void {
  if (task.name !== base.name) return;
  const given = Object.entries(extension).filter(([, value]) => value !== undefined);
  DERIVED.set(task, { base, changes: Object.fromEntries(given) });
  bindToSources(task, [base]);
}

/**
 * The options in which a variant differs from the listed task, merged along its chain of `derive`
 * calls; `undefined` for a task that is listed itself or is no variant.
 *
 * @throws TaskUnboundError (`TASK_UNBOUND`) if the variant changes something that cannot be stored.
 */
export function changesOf(task: Named): TaskOptions | undefined {
  let changes: TaskOptions | undefined;
  for (let current = task; !LISTED.has(current);) {
    const derivation = DERIVED.get(current);
    if (!derivation) break;
    const member = unstorableIn(derivation.changes);
    if (member !== undefined) {
      if (isListed(derivation.base)) throw needsName(task, member);
      // No app here lists its base, so it may be a full definition that other processes list.
      break;
    }
    changes = { ...derivation.changes, ...changes };
    current = derivation.base;
  }
  return changes;
}

/** Whether a variant sets `limit`. Its tasks then keep their limits, like those of a call. */
export function hasOwnLimit(task: Named): boolean {
  return changesOf(task)?.limit !== undefined;
}

/** A call's retry policy without `noRetry` inherits the variant's, as it would a definition's. */
function withNoRetry(callRetry: StoredRetryOptions, { noRetry }: RetryOptions = {}): RetryOptions {
  return noRetry && typeof callRetry === "object" && !callRetry.noRetry
    ? { ...callRetry, noRetry }
    : callRetry;
}

/** Adds a variant's `retry` and `timeout` to the options of a call, unless the call sets them. */
export function withChanges<Options extends Pick<DelayOptions, "retry" | "timeout">>(
  task: Named,
  given: Options,
): Options {
  const changes = changesOf(task);
  if (changes?.retry === undefined && changes?.timeout === undefined) return given;
  const retry = given.retry
    ? withAttempts(withNoRetry(given.retry, changes.retry), changes.retry)
    : changes.retry;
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
  for (let current: Named | undefined = task; current; current = DERIVED.get(current)?.base) {
    if (LISTED.has(current)) return true;
  }
  return false;
}

/** The first change that cannot be stored with a task, because it is code or affects the worker. */
function unstorableIn(changes: TaskOptions): string | undefined {
  const members = ["run", "mapError", "isolate", "onFailed"];
  const member = members.find((each) => each in changes);
  if (member !== undefined || !changes.retry) return member;
  const { backoff, retryIf, noRetryClasses } = resolveRetry(changes.retry);
  if (retryIf) return "retry.retryIf";
  if (backoff) return "function in retry.backoff";
  return noRetryClasses.length > 0 ? "class in retry.noRetry" : undefined;
}
