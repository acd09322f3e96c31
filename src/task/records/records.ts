/**
 * The types of a task's stored records, and the function that encodes records as JSON.
 * `contributing/keyspace.md` lists their keys.
 *
 * A task has a *spec*, which says what was enqueued, and a *state*, which says where the task is
 * now. A waiting task also has an entry under `ready/` or `due/`, by which workers and the Beat
 * find it.
 *
 * Most records are declared in two pieces. A table such as `SPEC` lists the fields that are checked
 * when the record is read, each with the name of its type (*kind*); `?` marks an optional field.
 * The interface derives these fields from the table, and adds the unchecked ones. A flag is stored
 * as 1, or is absent. Do not interpret the counters yourself: `current.ts` does that.
 *
 * The comments use these terms, and "it" is the task unless they name something else:
 *
 * - *generation*: 1, plus the manual retries. *Round*: 1, plus the times that the task has started
 *   over, as with `again()`.
 * - To *forget* a step is to discard its record, so that the step runs again.
 * - A *request* is an enqueue in the user's database transaction, carried out after the commit.
 * - A *hook* is the task that runs `onFailed` for a failed task.
 * - A *permit* is a key by which a task counts against a limit.
 * - A *map* is a `ctx.map`, and a *chunk* is one of its tasks that has several inputs.
 */
import type { TaskFailure } from "../failure.ts";
import type { Paid } from "./budget-record.ts";
import type { CancelFacts, FailReason } from "./entry-records.ts";
import type { LimitRecord } from "./limit-record.ts";
import type { Kinds, RecordOf } from "./record-members.ts";
import type { TaskState } from "./state.ts";

export type {
  AttemptOutcome,
  AttemptRecord,
  CallRecord,
  CancelFacts,
  CancelRecord,
  ClaimRecord,
  ExpireRecord,
  FailedRecord,
  InFlightRecord,
  LogRecord,
  ProgressRecord,
} from "./entry-records.ts";

/** The field `v` of a record. Readers ignore unknown fields, so adding one does not raise it. */
export const RECORD_VERSION = 1;

/** The field types that the tables in this file can name. */
export interface TaskKinds extends Kinds {
  readonly state: TaskState;
  readonly idle: "idle";
  readonly sequence: string;
  readonly retry: RetryRecord;
  readonly timeout: TimeoutRecord;
  readonly retention: RetentionRecord;
  readonly limits: readonly LimitRecord[];
  /** The keys of permits. */
  readonly permits: readonly string[];
  readonly paid: Paid;
  readonly schedule: { readonly name: string; readonly tick: number };
  readonly replace: { readonly key: string; readonly of?: string; readonly always?: number };
  readonly throttle: { readonly key: string; readonly until: number };
  readonly debounce: { readonly key: string; readonly latestAt: number };
  readonly parent: ParentRecord;
  readonly cancel: CancelFacts;
  readonly ending: EndingRecord;
  readonly hookOf: HookRecord;
  readonly asleep: AsleepRecord;
  readonly deferred: DeferredRecord;
  readonly nextSteps: readonly NextStep[];
  readonly spec: SpecRecord;
  readonly task: SpecSummary;
}

/** The checked fields of {@link TaskSettings}. */
export const SETTINGS = {
  queue: "queue",
  priority: "priority",
  headers: "textsByName?",
  /** All its tags. */
  tags: "texts?",
  /** How many of `tags`, from the first on, the task has inherited from its parent. */
  parentTags: "whole?",
  /** The tags that come from the task's definition. */
  definedTags: "texts?",
  /** 1: the definition computed `definedTags` from the input. */
  inputTags: "number?",
  /** How long the task may take in all. */
  totalMs: "number?",
  /** A task that has not ended after this time is reported as a finding. */
  warnMs: "number?",
  /** The task runs only on a host with spare capacity (*headroom*); absent: on any host. */
  when: "idle?",
  /** How long one attempt may take, if the producer set it. */
  timeout: "timeout?",
  /** The retry policy, if the producer set it. */
  retry: "retry?",
  /** How long to keep the task after its end, if the producer set it. */
  retention: "retention?",
  /** Its limits; at least one. */
  limits: "limits?",
  /** 1: once the handler has begun, only a manual retry runs the task again. */
  atMostOnce: "number?",
  /** 1: an agent accepts the call even if the node is drained. */
  whileDrained: "number?",
  /**
   * Present if the producer lacked the task's definition: the options that it set itself. A worker
   * takes the others from its definition, see `worker/run/by-name.ts`.
   */
  byName: "texts?",
  /** 1: its limits were given with the call, so a new input does not change them. */
  limitsGiven: "number?",
  /** 1: its definition has a hook, which its failure starts; see `broker/moves/hook.ts`. */
  onFailed: "number?",
} as const;

/** The settings of a task with defaults filled in, as its spec and a schedule store them. */
export interface TaskSettings extends RecordOf<typeof SETTINGS, TaskKinds> {
  /** A running idle task can be stopped when its host lacks headroom, or others need its slot. */
  readonly preempt?: true;
}

/** The checked fields of {@link SpecRecord}. */
export const SPEC = {
  id: "id",
  name: "text",
  /** Milliseconds since the epoch, by the producer's clock. */
  createdAt: "number",
  /** When it becomes ready for the first time; absent: at once. */
  dueAt: "number?",
  /** The task expires if it has not started by then. */
  expiresAt: "number?",
  /** The task fails if it has not ended by then: `totalMs` after it was created or due. */
  deadlineAt: "number?",
  /**
   * 1: `dueAt` or `expiresAt` was given as a date, and so does not count from `createdAt`. The
   * doctor reads it.
   */
  dated: "number?",
  /** The schedule that created it, and for which instant. */
  schedule: "schedule?",
  /** The key that the task holds under `unique/` while it waits or runs. */
  unique: "id?",
  /**
   * In place of `unique`, for `unique.replace`: the key, the task that its call cancelled, and
   * `always: 1` if it starts however the earlier ones have ended.
   */
  replace: "replace?",
  /** The key that the task holds under `throttle/`, and until when. */
  throttle: "throttle?",
  /** The key that the task holds under `debounce/` until its first attempt, due by `latestAt`. */
  debounce: "debounce?",
  /** The workflow of which this task is a step. */
  parent: "parent?",
  /** 1: the undo of a step has enqueued it, so erasing its tag lets it run. */
  byUndo: "number?",
  /** Set if the request for this task was refused: the options that were dropped, such as `at`. */
  dropped: "texts?",
  /**
   * For a task from a request: the time from which the id can refer to this task, and not to an
   * earlier one; 0 for a generated id.
   */
  requestedAt: "number?",
  /** For a task from a request by name: the `sequence` of that call, or its generated id. */
  call: "text?",
  /** The agent that it will call, if its producer knew that. The worker has the last word. */
  agent: "taskName?",
  /** The spec's revision before a worker applied the definition, for `broker/nodes/forget.ts`. */
  requestRevision: "number?",
  /** 1, plus the number of times that it has started over. Set once it forgets or undoes steps. */
  round: "whole?",
  /** The round in which a person last gave the task another input. `loopRound` counts from here. */
  firstRound: "whole?",
  /** The signals that were unread at this revision were for another input, and are discarded. */
  signalsAfter: "number?",
  /**
   * Set if this run was started for a signal from `signalOrStart`: how many such signals the
   * earlier runs had read.
   */
  signalsRead: "number?",
  /** Set when a workflow begins to undo its steps: how the workflow ends once they are undone. */
  ending: "ending?",
  /**
   * Set if this run has taken over permits that the run before still held: all limits of the task.
   * `limits` then omits those whose permits were inherited.
   */
  inherited: "limits?",
  /** Permits from before this revision were taken for another input, and are not inherited. */
  inputSince: "number?",
  /** How often the task got another input after it had begun. Transactional steps then rerun. */
  newInputs: "whole?",
  /**
   * Replaces id and creation time in its idempotency keys. Set if etask itself has created it, in a
   * store of layout 3; see `steps/seeds.ts`.
   */
  seed: "text?",
  /** Set if it runs the hook of a failed task. */
  hookOf: "hookOf?",
  /** The hook that has retried this workflow, and so is neither cancelled nor awaited. */
  byHook: "id?",
} as const;

/** The checked fields of {@link HookRecord}. */
export const HOOK = {
  id: "id",
  error: "failure",
  /** 1: the hook has no copy of the input, and reads that of the failed task. */
  uncopied: "number?",
} as const;

/** The failure for which a hook runs. */
export interface HookRecord extends RecordOf<typeof HOOK> {
  readonly reason: FailReason | "expired";
}

/** The checked fields of {@link EndingRecord}. */
export const ENDING = {
  at: "number",
  generation: "number",
  /** The task's own priority. While it undoes its steps, it has the highest. */
  priority: "number?",
} as const;

/** The failure or cancel with which a workflow will end once its steps are undone. */
export interface EndingRecord extends RecordOf<typeof ENDING> {
  readonly error?: TaskFailure | undefined;
  readonly reason?: FailReason | undefined;
  readonly cancel?: CancelFacts;
  /** Set when a child's failed undos are retried by themselves; see `steps/first-end.ts`. */
  readonly first?: FirstEndRecord;
}

/** How a child first failed, which is what its parent's history shows, even after a retry. */
export interface FirstEndRecord {
  readonly revision: number;
  readonly at: number;
  readonly error: TaskFailure;
  readonly parentGeneration: number;
}

/** `task/{id}#spec`: the task as it was enqueued. Changed only while it waits or has ended. */
export interface SpecRecord extends TaskSettings, RecordOf<typeof SPEC, TaskKinds> {
  /** Absent when the task was given no input. */
  readonly input?: unknown;
  /** Its position among tasks of equal priority; absent: the last 26 characters of the id. */
  readonly sequence?: string;
  /** The task is a chunk of a map: its input is a list, and the handler runs once for each item. */
  readonly chunk?: true | undefined;
  /** For a chunk: the indexes of inputs that are `undefined`, and stored as `null`. */
  readonly absent?: readonly number[];
  /** For a chunk: how often each of its inputs has changed; absent: none has. */
  readonly newItems?: readonly number[];
  /** The steps of this round that retries have forgotten, each with that retry's generation. */
  readonly forgot?: Readonly<Record<string, number>>;
  /** What the last manual retry of a workflow has decided. */
  readonly retried?: {
    /** The generation that it has started. */
    readonly generation: number;
    /** The keys of the failed steps that do not run again. */
    readonly keeps: readonly string[];
    /** The keys of the steps that keep their results, although they ran after an undone step. */
    readonly stale: readonly string[];
    /**
     * The keys of the steps that keep their results, although they may have sent the token of a
     * callback that now has a new one.
     */
    readonly senders?: readonly string[];
    /** The `rerun` of child workflows: pairs of the key of a step and a name within its tasks. */
    readonly below?: readonly (readonly [key: string, name: string])[];
  };
  /** For a step that was run again: where in its history the parent last requested it. */
  readonly askedAfter?: readonly [revision: number, key: string, count: number];
  /** For a step that has started over: the digest of the input that its parent gave it. */
  readonly origin?: string;
  /** With `seed`: the digest of the inputs of the tasks above it. */
  readonly parentInputs?: string;
}

/** The checked fields of {@link ParentRecord}. */
export const PARENT = {
  id: "id",
  generation: "number",
  /**
   * The topmost task above it, unless that is the parent; absent in records of older versions;
   * compat(data).
   */
  root: "id?",
  /** 1: the step's success wakes the parent, as a failure does, so it can start another task. */
  wakes: "number?",
  /** 1: its failure stops a map, so the map's other tasks must not start with its freed permits. */
  stops: "number?",
  /**
   * 1: the parent or a task above it has `atMostOnce`, so older versions cannot read it;
   * compat(data).
   */
  atMostOnce: "number?",
  /**
   * 1: an HTTP request of the step carries its idempotency key. compat(data): absent if a worker
   * older than 0.5.0 was live when the step got its input; then the request carries its id.
   */
  keyed: "number?",
  /** 1: it was started with `largeResult`. */
  large: "number?",
  /** The `unique/` key of the topmost task, if that has `replace`; see `zombie-markers.ts`. */
  claim: "text?",
} as const;

/**
 * The workflow that a step belongs to. `generation` is the last generation of the workflow that
 * requested the step. A failure of the step counts only for that generation, so a manual retry of
 * the workflow can run the step again.
 */
export interface ParentRecord extends RecordOf<typeof PARENT> {
  /** The permits that its ancestors hold until they end, each with the id of its holder. */
  readonly held?: Readonly<Record<string, string>>;
}

/** The checked fields of {@link RetryRecord}. */
export const RETRY = { attempts: "number", delayMs: "number", maxMs: "number" } as const;

/** A retry policy with every default filled in. */
export interface RetryRecord extends RecordOf<typeof RETRY> {
  readonly backoff: "immediate" | "constant" | "linear" | "exponential";
  /** Absent: `"half"` for exponential pauses, `"none"` for others. */
  readonly jitter?: "none" | "half" | "full";
  /** Names and codes of errors that are final. */
  readonly noRetry?: readonly string[];
}

/** The fields of {@link TimeoutRecord}. */
export const TIMEOUT = {
  /** After this time the handler is told to stop. */
  softMs: "number?",
  /** After this time the attempt has failed, whatever the handler does. */
  hardMs: "number?",
} as const;

/** Time limits of one attempt. */
export interface TimeoutRecord extends RecordOf<typeof TIMEOUT> {}

/** The fields of {@link RetentionRecord}. */
export const RETENTION = { succeededMs: "number", failedMs: "number" } as const;

/** How long a task is kept after its end; 0: not at all. */
export interface RetentionRecord extends RecordOf<typeof RETENTION> {}

/** The fields of {@link Counts}, in the order in which they are written. */
export const COUNTED = {
  /** Attempts begun, not counting those given back or snoozed. */
  attempt: "number",
  /** Of `attempt`: those whose worker vanished, if the task is blamed for that. */
  lost: "number?",
  /** How often in a row this was the last task that a worker started before it vanished. */
  accused: "number?",
  /**
   * Of `attempt`: those that count neither against the retry policy nor as `lost`. They are of
   * earlier generations, or their worker vanished and the task is not blamed.
   */
  spent: "number?",
  /** How often the handler snoozed the task, or the workflow went to sleep. */
  snoozed: "number?",
  /** Of `snoozed`: the sleeps and the start of a round, which users do not see as snoozes. */
  slept: "number?",
  /** When the first attempt started. Set once the task waits again, since `takenAt` will change. */
  firstAt: "number?",
  /** When the current attempt started, if the workflow has slept since. */
  attemptAt: "number?",
  /** How often in a row an agent stopped while it had the task. */
  stopped: "number?",
  /** How often an agent has begun a method for the task. */
  accepted: "number?",
  /** How often the task was given back because no agent accepted its call. */
  refused: "number?",
  /** Of `attempt`: those that were lost before an agent accepted the call, and so did no work. */
  unbegun: "number?",
  /** 1, plus the number of retries by hand after it had ended; absent: 1. */
  generation: "number?",
  /** 1 if there may be entries under `log/` or `stream/`. */
  logged: "number?",
  /** 1 if there may be entries under `step/`, and tasks that are its steps. */
  steps: "number?",
  /** Set once a step with an undo has begun; see `UNDO`. */
  undo: "number?",
  /** Set with `steps`: the trace of all its attempts, as `traceparent`. */
  trace: "text?",
  /**
   * `told`: how many log lines and progress reports the handler had written when it was left at a
   * step. `toldAt`: the last result that the handler had received by then. A replay uses both to
   * avoid writing these lines again.
   */
  told: "number?",
  toldAt: "number?",
  /**
   * How long the handler stays in memory while it waits for steps, if longer than usual. Set after
   * putting the workflow to sleep has interrupted a branch that was still working.
   */
  awakeMs: "number?",
  /** Since when it is paused, or its input refused; see `task/steps/paused.ts`. */
  pausedAt: "number?",
  /** The keys of the permits that the task holds until it ends, also while it waits. */
  kept: "permits?",
  /** The costs that this run has paid to budgets (rate limits with costs). */
  paid: "paid?",
} as const;

/** The counters of a task. */
export interface Counts extends RecordOf<typeof COUNTED, TaskKinds> {}

/** The checked fields of {@link ReadyRecord}, besides {@link COUNTED} and its spec. */
export const READY = {
  id: "id",
  name: "text",
  /** When it became ready, if its position in the queue is that of an earlier time. */
  since: "number?",
  /** A copy of `reserved` in the task's state: the agent that keeps a slot for it. */
  reserved: "text?",
  expiresAt: "number?",
  parent: "parent?",
  limits: "limits?",
  atMostOnce: "number?",
  round: "whole?",
} as const;

/** `ready/…`: enough to take a task without reading its records, and its spec if that is small. */
export interface ReadyRecord extends Partial<Counts>, RecordOf<typeof READY, TaskKinds> {
  readonly preempt?: true;
  /** Present if and only if `task/{id}#state` exists; both were then written in one commit. */
  readonly attempt?: number;
  readonly spec?: SpecRecord;
}

/** `due/…`: the task that becomes ready, with its whole spec if it has no state and is small. */
export interface DueRecord extends Pick<SpecRecord, "id" | "name"> {
  /** If many tasks are due at once, the Beat queues those with a higher priority first. */
  readonly priority?: number;
  /** For the counts of queues; absent before 0.5.0; compat(data). */
  readonly queue?: string;
  readonly spec?: SpecRecord;
}

/** Who has resolved a task or a step, when and why. */
export interface ResolvedRecord {
  readonly at: number;
  readonly by?: string;
  readonly reason?: string;
}

/** The fields of {@link DeferredRecord}. */
export const DEFERRED = {
  /**
   * The Beat's next check, and so the `dueAt` of the state. compat(data): the two differ if a
   * release before 0.5.0 has rescheduled the task.
   */
  checkAt: "number?",
  /** The run's own due time. */
  dueAt: "number?",
  /** 1: its total timeout has begun and keeps counting, as in the next round of a loop. */
  loop: "number?",
} as const;

/**
 * The times of a *deferred* run: one that waits until the steps or hooks of earlier runs, or the
 * tasks that it replaces, have ended; see `broker/retry/deferral.ts`.
 */
export interface DeferredRecord extends RecordOf<typeof DEFERRED> {}

/** The fields of {@link AsleepRecord}. */
export const ASLEEP = {
  /** The tasks whose end wakes the workflow; at most 16. */
  on: "ids",
  /** 1: any other step that does not succeed wakes it, too. */
  failures: "number?",
  /** The signals that wake it. */
  signals: "texts?",
  /** Steps that begin while it sleeps. */
  next: "nextSteps?",
  /** When it resumes by itself. If absent, the Beat checks at `dueAt` for a missed wake-up. */
  until: "number?",
  /** When the first of its waits becomes a finding, and the `warnAfter` of that wait. */
  warnAt: "number?",
  warnMs: "number?",
  /** Progress in percent that the end of each step adds; see `step-progress.ts`. */
  share: "number?",
  /** It waits only for the last tasks of maps that a failure has stopped. */
  stopping: "number?",
  /** The fields of the task that are needed to wake it. */
  task: "task",
} as const;

/** How a task that sleeps between two of its steps is woken. */
export interface AsleepRecord extends RecordOf<typeof ASLEEP, TaskKinds> {
  readonly failing?: FailingStep;
}

/** A step that waits for another try: how many have failed, and when and why the last one did. */
export interface FailingStep {
  readonly tries: number;
  readonly at: number;
  readonly error: TaskFailure;
  /** It is a transactional step that waits for its database, and `error` is the refusal. */
  readonly blocked?: 1;
}

/** The checked fields of {@link NextStep}. */
export const NEXT_STEP = {
  after: "ids",
  names: "texts?",
  /** Without its input. */
  spec: "spec",
} as const;

/** A step that begins once the steps in `after` have succeeded, with their results as its input. */
export interface NextStep extends Joined, RecordOf<typeof NEXT_STEP, TaskKinds> {
  /** Fields of its record that only the handler knows; see `step-record.ts`. */
  readonly asked?: object;
}

/** How the results of steps form an input: as an object, a list, or the only result itself. */
export interface Joined {
  /** The names of the object's fields, one per result. */
  readonly names?: readonly string[];
  readonly list?: 1;
}

/** The fields of a task that its index entries need besides its state. */
export interface SpecSummary
  extends Pick<SpecRecord, "id" | "name" | "queue" | "priority" | "sequence" | "when" | "unique">,
    Pick<SpecRecord, "round" | "replace">,
    Pick<SpecRecord, "parent" | "preempt" | "expiresAt" | "limits" | "atMostOnce" | "agent"> {}

/** `meta`: the one record that describes the whole store. */
export interface MetaRecord {
  /** Version of the key layout. */
  readonly schema: number;
  readonly createdAt: number;
  /** 1 until an app opens the store that needs more than layout 1, as one with a codec does. */
  readonly unused?: number;
  /** Since layout 3: a random text, from which the `seed` of each schedule's task is derived. */
  readonly salt?: string;
}

/** Writes a record. */
export type RecordEncoder = (record: object) => Buffer;

/** Creates an encoder for records of a version: `v` first, then the fields in their order. */
export function recordEncoder(version: number): RecordEncoder {
  const head = `{"v":${version}`;
  const opening = Buffer.from(`${head},`);
  return (record) => {
    const members = JSON.stringify(record);
    if (members === "{}") return Buffer.from(`${head}}`, "latin1");
    // This yields `{"v":1,…}` without concatenating the JSON: write it behind the head, and then
    // overwrite its opening brace with the comma.
    const bytes = Buffer.allocUnsafe(head.length + Buffer.byteLength(members));
    bytes.write(members, head.length, "utf8");
    bytes.set(opening);
    return bytes;
  };
}

/** Encodes records that every version of etask may read. */
export const encodeRecord: RecordEncoder = recordEncoder(RECORD_VERSION);

const NUMERIC_COUNTS = Object.entries(COUNTED)
  .filter(([, kind]) => kind.startsWith("number"))
  .map(([member]) => member as keyof Counts);

/** The counters of a task, without those at their default. */
export function countsOf(from: Partial<Counts>): Counts {
  const counts: Record<string, unknown> = { attempt: from.attempt ?? 0 };
  for (const member of NUMERIC_COUNTS) if (from[member]) counts[member] = from[member];
  if (from.trace !== undefined) counts.trace = from.trace;
  if (from.kept !== undefined) counts.kept = from.kept;
  if (from.paid !== undefined) counts.paid = from.paid;
  return counts as unknown as Counts;
}
