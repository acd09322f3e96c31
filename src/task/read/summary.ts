/**
 * Derives from a task's records what people want to know: its status in one word (such as `queued`
 * or `sleeping`), what it waits for, and until when. Task views, `why` and the task feed all use
 * this, so they agree. The SQL view `tasks` repeats the rule for `until`.
 *
 * A workflow can wait for its steps in two ways. If it is *asleep*, its handler has been dropped,
 * its state is `scheduled`, and `state.asleep` says what wakes it. If it is *awake*, its handler
 * stays in memory, its state is `running`, and `progress.awake` says what it waits for.
 */
import { continuesAt, currentState, isUndoing, looksUnderWay } from "../records/current.ts";
import { type AwakeWaitRecord, isAwakeWaitRecord } from "../records/entry-records.ts";
import type { AsleepRecord, CancelRecord, ProgressRecord, SpecRecord } from "../records/records.ts";
import { isFinal, type TaskState, type TaskStatus } from "../records/state.ts";
import type { StateRecord } from "../records/state-record.ts";

/** The records of one task, where they exist. */
export interface SummedRecords {
  readonly spec: SpecRecord;
  readonly state?: StateRecord | undefined;
  readonly progress?: ProgressRecord | undefined;
  readonly cancel?: CancelRecord | undefined;
}

/**
 * What a workflow waits for, asleep or awake: child tasks (`on`), signals, the last tasks of a map
 * that a failure has stopped (`stopping`), or the next try of a step (`failing`). `next` lists
 * steps that begin while it sleeps.
 */
export type StepWait = Pick<AsleepRecord, "on" | "signals" | "next" | "stopping"> & {
  readonly failing?: unknown;
};

/** See {@link summaryOf}. */
export interface TaskSummary {
  readonly status: TaskStatus;
  /** The steps that it waits for, or the reason of its snooze. */
  readonly waitsFor: string | undefined;
  /** When it starts or continues by itself. */
  readonly until: number | undefined;
  /** Set while a workflow waits for steps. */
  readonly steps: StepWait | undefined;
}

/** Sums up a task's records. */
export function summaryOf(task: SummedRecords): TaskSummary {
  const state = currentState(task.spec, task.state);
  const awake = awakeIn(task.progress, state);
  const scheduled = state.state === "scheduled" ? state : undefined;
  const steps = awake ? { ...awake, on: [] } : scheduled?.asleep;
  const until = state.state === "running" ? awake?.until : continuesAt(state);
  const { waitsFor } = awake ?? scheduled ?? {};
  return { status: statusOf(task, state, steps, until), waitsFor, until, steps };
}

/** A state as the dashboard names it. A workflow that waits, asleep or awake, is `in progress`. */
export type ShownState = TaskState | "in progress" | "stopping";

/** The state of a task as the dashboard names it. */
export function shownStateOf(task: SummedRecords): ShownState {
  const { steps } = summaryOf(task);
  if (steps) return steps.stopping ? "stopping" : "in progress";
  return currentState(task.spec, task.state).state;
}

/**
 * What a running workflow waits for. `progress.awake` is not cleared when its attempt ends, so it
 * counts only if its `takenAt` is that of the current attempt.
 */
function awakeIn(
  progress: ProgressRecord | undefined,
  { state, takenAt }: StateRecord,
): AwakeWaitRecord | undefined {
  const awake = progress?.awake;
  const isCurrent = state === "running" && isAwakeWaitRecord(awake) && awake.takenAt === takenAt;
  return isCurrent ? awake : undefined;
}

function statusOf(
  { spec, progress, cancel }: SummedRecords,
  current: StateRecord,
  steps: StepWait | undefined,
  until: number | undefined,
): TaskStatus {
  const { state } = current;
  if (isFinal(state)) return state;
  if (current.cancel ?? cancel ?? spec.ending?.cancel) return "cancelling";
  if (isUndoing(current)) return "undoing";
  if (steps) {
    if (steps.on.length > 0 || steps.stopping) return "working";
    if (steps.failing) return "retrying";
    return steps.signals?.length ? "waiting" : "sleeping";
  }
  if (state === "running") return "working";
  // From here on the task is pending or scheduled. An error is that of its last attempt.
  if (current.error) return "retrying";
  // A `silent` progress record only names an agent; the handler has reported nothing.
  const hasReported = progress !== undefined && !progress.silent;
  const isUnderWay = looksUnderWay(spec, current) || hasReported;
  if (state === "scheduled" && until !== undefined) return isUnderWay ? "sleeping" : "planned";
  return isUnderWay ? "working" : "queued";
}
