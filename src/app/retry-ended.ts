/**
 * Retries tasks by the state in which they ended. Only failed tasks have an index; others are found
 * by listing tasks.
 */
import { fittingTasks } from "../backend/fitting-tasks.ts";
import type { Clock } from "../base/clock.ts";
import { InvalidOptionsError } from "../base/errors.ts";
import { momentMs } from "../base/moment.ts";
import { requireOneOf } from "../base/options.ts";
import type { Broker } from "../broker/broker.ts";
import { resolveEdit } from "../broker/moves/edit.ts";
import {
  checkRetryMany,
  type RetryManyOptions,
  type RetryManyReport,
} from "../broker/retry-many.ts";
import type { Store } from "../store/store.ts";
import { actOnMany } from "../task/act-on-many.ts";
import { requireId } from "../task/keys/names.ts";
import type { TaskView } from "../task/read/view.ts";
import { FINAL_STATES, type FinalState } from "../task/records/state.ts";

/** Which tasks to retry; `since` and `until` refer to the time when they ended. */
export interface RetryEndedOptions extends RetryManyOptions {
  /** The end states, such as `["failed", "expired"]`. Default `"failed"`. */
  readonly state?: FinalState | readonly FinalState[];
}

/** The parts of an app that {@link retryEnded} uses. */
interface RetryEndedWorld {
  readonly store: Store;
  readonly clock: Clock;
  readonly broker: Broker;
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed. */
export async function retryEnded(
  { store, clock, broker }: RetryEndedWorld,
  given: RetryEndedOptions,
): Promise<RetryManyReport> {
  const { state, ...options } = Object(given) as RetryEndedOptions;
  if (state === undefined) return broker.retryMany(given);
  const states = statesOf(state);
  if (states.every((each) => each === "failed")) return broker.retryMany(options);
  const now = clock.now();
  checkRetryMany(options, now);
  const { limit = 1_000, cursor: from, dryRun = false, change = {}, ...chosen } = options;
  const { reason, until, ...filter } = chosen;
  resolveEdit("retryMany change", change, now);
  if (reason !== undefined) {
    throw new InvalidOptionsError(
      `reason only applies to failed tasks; got state ${states.join(", ")}. Remove reason or ` +
        "state.",
    );
  }
  const untilMs = until === undefined ? Number.POSITIVE_INFINITY : momentMs("until", until, now);
  // Steps are retried with the task that they belong to.
  const fits = ({ parent, finishedAt }: TaskView) =>
    parent === undefined && finishedAt !== undefined && finishedAt.getTime() <= untilMs;
  const found = fittingTasks(store, { ...filter, state: states }, {}, now);
  const ids: string[] = [];
  const work = {
    list: async (page: Parameters<typeof found.list>[0]) => {
      const { tasks, cursor } = await found.list(page);
      return { tasks: tasks.filter(fits), cursor };
    },
    again: found.again,
    can: fits,
    act: async ({ id, revision }: TaskView) => {
      await broker.retry(id, { ...change, ifRevision: revision });
      return true;
    },
  };
  const onProgress = (progress: { readonly ids: readonly string[] }) => ids.push(...progress.ids);
  const many = {
    limit,
    dryRun,
    onProgress,
    ...(from !== undefined && { cursor: requireId(from) }),
  };
  const { done, skipped, cursor } = await actOnMany(work, many);
  return { retried: done, skipped, ids, more: cursor !== undefined, cursor };
}

function statesOf(given: unknown): readonly FinalState[] {
  const states = [given].flat();
  if (states.length > 0) return states.map((each) => requireOneOf("state", each, FINAL_STATES));
  throw new InvalidOptionsError(
    "state must list at least one state. Omit it to retry failed tasks.",
  );
}
