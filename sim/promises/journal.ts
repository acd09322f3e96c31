/**
 * What the users of a world have asked for, were told, and have seen their handlers do. All times
 * are true ones, in milliseconds since the world began. `../recording/` writes it.
 */
import type { Span } from "./spans.ts";

/** The journal of one world. */
export interface Journal {
  readonly processes: Process[];
  readonly faults: Fault[];
  readonly calls: Call[];
  readonly orders: Order[];
  readonly tasks: Task[];
  readonly changes: Change[];
  readonly watches: Watch[];
  readonly waits: Wait[];
  /** The task types that call agents, whose methods `sim/fleet` watches. */
  readonly agentTypes: Set<string>;
  /** Whether events send signals, which `sim/events` judges. */
  hasEvents?: boolean;
  /** The wall time at which the world began. */
  readonly epochMs: number;
  endedAt: number;
}

/** One life of a process, until it is killed or has stopped. */
export interface Process extends Span {
  readonly name: string;
  /** When its worker or Beat had started, and when it was told to stop. */
  readyAt: number;
  stopsAt: number;
  readonly hasBeat: boolean;
  /** 0 without a worker. */
  readonly slots: number;
  /** Its worker's `leaseTtl`. */
  readonly leaseMs: number;
  readonly queues: readonly string[];
  readonly types: readonly string[];
  /** While the store has listed its workers. A new one follows each lost lease. */
  readonly leases: Span[];
}

/** A fault, for as long as it lasts. */
export interface Fault extends Span {
  readonly kind: string;
  /** The name of the process that it hits; `undefined` for all. */
  readonly process: string | undefined;
  /** The error of a wrong clock. */
  readonly skewMs?: number;
  /** The request or watch that it hits, as the trace shows it. */
  request?: string | undefined;
}

/** A call of the API, until its answer. */
export interface Call extends Span {
  readonly process: Process;
  /** As in `cancel` or `queues.pause`. */
  readonly method: string;
  /** The id or name that it is about; `undefined` if it may concern any. */
  readonly subject: string | undefined;
  readonly options: Readonly<Record<string, unknown>>;
  /** `unknown`: there was no answer, or one that promises nothing. */
  outcome: "done" | "refused" | "unknown";
  code?: string;
}

/** One task of an enqueue. */
export interface Order {
  readonly call: Call;
  readonly name: string;
  /** As JSON. */
  readonly input: string;
  readonly asked: Asked;
  answer?: { readonly id: string; readonly created: boolean };
  /** Each task that was created for it. */
  readonly tasks: Task[];
}

/** The options of a call and of its task's definition. */
export interface Asked {
  readonly id?: string | undefined;
  readonly queue?: string | undefined;
  readonly priority?: number | undefined;
  readonly delayMs?: number | undefined;
  /** A wall time. */
  readonly at?: number | undefined;
  readonly expiresInMs?: number | undefined;
  readonly totalTimeoutMs?: number | undefined;
  readonly retentionMs?: number | undefined;
  readonly claim?: Claim | undefined;
  readonly limits: readonly Limit[];
  readonly attempts: number;
  /** The shortest and longest pause after each failed attempt. */
  readonly backoffsMs: readonly { readonly min: number; readonly max: number }[];
  readonly timeoutMs?: { readonly soft: number; readonly hard: number } | undefined;
  readonly atMostOnce: boolean;
}

/** The option by which calls are combined. `ms` is a throttle's period, or a debounce's wait. */
export interface Claim {
  readonly kind: "unique" | "again" | "replace" | "throttle" | "debounce";
  readonly key: string;
  readonly ms: number;
  readonly maxWaitMs: number;
}

/** A limit of one task. */
export interface Limit {
  readonly name: string;
  readonly key?: string | undefined;
  readonly kind: "running" | "unfinished" | "starts" | "ready";
  readonly count: number;
  readonly perMs?: number | undefined;
  readonly cost?: number | undefined;
}

/** A task, from its creation to its removal. A later one may have the same id. */
export interface Task extends Span {
  readonly id: string;
  readonly name: string;
  readonly order: Order | undefined;
  readonly parent: Task | undefined;
  /** The schedule that has created it, and the wall time that it stands for. */
  readonly tick: { readonly schedule: string; readonly at: number } | undefined;
  /** Its request arrived after the sender had given up. */
  readonly cameLate: boolean;
  readonly isIdle: boolean;
  readonly isChunk: boolean;
  readonly phases: Phase[];
  readonly runs: Run[];
  /** When the end of each step was stored. */
  readonly records: { readonly step: string; readonly at: number }[];
}

/** The time for which `tasks.get` shows the same state. Each attempt has a phase of its own. */
export interface Phase extends Span {
  readonly task: Task;
  readonly revision: number;
  readonly state: string;
  readonly queue: string;
  readonly priority: number;
  readonly limits: readonly Limit[];
  readonly reason: string | undefined;
  readonly hasError: boolean;
  readonly code: string | undefined;
  readonly isUndoing: boolean;
  /** The name of the process that has begun it. */
  readonly by: string | undefined;
  /** The process and the lease of the worker that runs it. */
  readonly holder: { readonly process: Process; readonly lease: Span } | undefined;
  readonly runs: Run[];
  next?: Phase;
}

/** A call of a handler. That of a workflow which goes to sleep never ends. */
export interface Run extends Span {
  readonly phase: Phase;
  readonly process: Process;
  /** As JSON. */
  readonly input: string;
  readonly asked: Asked;
  readonly isBatched: boolean;
  /** It has joined a batch that another task had opened. */
  hasJoinedBatch?: boolean;
  /** It has called `ctx.race`, which undoes its losers while the handler goes on. */
  hasRace?: boolean;
  /** What it has passed to `ctx.setCost`. */
  realCost?: number;
  /** When `ctx.signal` has aborted. */
  abortedAt?: number;
  readonly steps: Step[];
  end?: RunEnd;
}

/** What a handler has returned or thrown. */
export type RunEnd =
  | { readonly is: "result" | "again" | "error" | "final error" }
  | { readonly is: "snooze" | "retryAt"; readonly ms: number }
  | { readonly is: "abort"; readonly reason: string };

/** A step that a handler has requested, until the handler gets its result or error. */
export interface Step extends Span {
  readonly run: Run;
  readonly kind: "step" | "run" | "map" | "sleep" | "waitFor" | "callback";
  readonly name: string;
  /** The task's idempotency key, which is new for another input and in each round of `again`. */
  readonly round: string;
  /** The time of a sleep, or the timeout of a wait, if that is a duration. */
  readonly ms: number | undefined;
  /** When it is due, if it is a date. */
  readonly date: number | undefined;
  readonly hasUndo: boolean;
  readonly undoIfUnsure: boolean;
  readonly retry: Pick<Asked, "attempts" | "backoffsMs">;
  /** The calls of its function and of its undo, in this run. */
  readonly works: Work[];
  /** As JSON, if it has succeeded. */
  result?: string;
  /** The code of its error. */
  code?: string;
}

/** A call of a step's function or undo. */
export interface Work extends Span {
  readonly isUndo: boolean;
  readonly key: string;
  end?: RunEnd;
}

/** A change of a task's state after its creation. */
export interface Change {
  readonly revision: number;
  readonly at: number;
  readonly id: string;
  readonly state: string;
}

/** A watch of all tasks, until it ends. */
export interface Watch extends Span {
  readonly process: Process;
  readonly after: number;
  readonly seen: Change[];
}

/** A call of a handle's `settle()` or `watch()`. */
export interface Wait extends Span {
  readonly process: Process;
  readonly id: string;
  /** The process has created the task itself. */
  readonly isOwn: boolean;
  /** The states that a watch has shown. */
  readonly states?: readonly string[];
  /** The state, or the code of the error. */
  outcome?: string;
}
