/** What `attempt-steps.ts` needs of an attempt and of its worker. */

import type { MicrotaskRun } from "../../base/async/microtasks.ts";
import type { Interruption } from "../../base/process/interruption.ts";
import type { Outcome } from "../../broker/moves/attempt-outcome.ts";
import type { Parents } from "../../broker/moves/parents.ts";
import type { Write } from "../../store/part.ts";
import type { EncodedStore } from "../../store/views.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import type { Coder } from "../../task/codec/coder.ts";
import type { RegisteredTask } from "../../task/define/task.ts";
import type { AbortReason } from "../../task/failure.ts";
import type {
  CancelRecord,
  RetryRecord,
  SpecRecord,
  TimeoutRecord,
} from "../../task/records/records.ts";
import type { PermitView } from "../take/limits/permit-view.ts";
import type { NextTaker } from "../take/next-taker.ts";
import type { QueueSettings } from "../take/queue-settings.ts";
import type { SlotHandle } from "../take/slot-handle.ts";
import type { TakenBatches } from "../take/taken-batches.ts";
import type { AwakeHandlers } from "./awake-handlers.ts";
import type { HostStreams, StepsDeps } from "./engine/host.ts";
import type { AwakeWait } from "./engine/waits.ts";
import type { InputCheck } from "./input-check.ts";
import type { Rehearsal } from "./rehearsal.ts";
import type { StepNotifier } from "./step-notifier.ts";

/** The attempt whose handler requests steps; see `run/attempt-run.ts`. */
export interface StepsRun {
  readonly attempt: Attempt;
  readonly spec: SpecRecord | undefined;
  readonly task: RegisteredTask | undefined;
  readonly output: {
    readonly progress: {
      flush(commit: (write: Write) => Promise<unknown>): Promise<void> | undefined;
    };
  };
  readonly signal: AbortSignal;
  readonly aborted: AbortReason | undefined;
  readonly cancelRequest: CancelRecord | undefined;
  readonly handlerCalledAt: number;
  readonly isCalling: boolean;
  readonly calledIn: MicrotaskRun | undefined;
  readonly slot: SlotHandle | undefined;
  readonly timeout: TimeoutRecord | undefined;
  readonly streams: HostStreams | undefined;
  usesStreams(prefix: string): HostStreams;
  forgetShown(isMeant: (step: string) => boolean): Promise<void>;
  tracksWrite(done: Promise<Attempt | undefined>): Promise<void>;
  lostBy(attempt: Attempt): Promise<boolean>;
  stepsAt(percent: number, goesOn: boolean): boolean;
  waits(wait: AwakeWait | undefined): void;
  leave(outcome: Outcome): void;
  lose(what: string): void;
  delivers(): void;
  runs(ownCode: boolean): void;
  timedOut(): void;
}

/** The worker of that attempt. */
export interface StepsWorker extends Omit<StepsDeps, "store"> {
  readonly store: EncodedStore;
  readonly worker: string;
  readonly coder: Coder;
  /** Aborts when the worker has lost its lease. */
  readonly leaseLost: AbortSignal;
  readonly interruption: Pick<Interruption, "covers">;
  readonly epoch: { readonly ended: AbortSignal };
  readonly takenBatches: TakenBatches;
  readonly awake: AwakeHandlers;
  readonly inputCheck: InputCheck;
  readonly notifier: StepNotifier;
  readonly parents: Pick<Parents, "runsHere">;
  readonly settings: Pick<QueueSettings, "of">;
  readonly permits: Pick<PermitView, "budgetsOf" | "chargeTry" | "unchargedTry" | "note">;
  readonly rehearsal: Rehearsal | undefined;
  /** Takes tasks that start here. */
  next(): Pick<NextTaker, "commit">;
}

/** What the worker has decided for that attempt. */
export interface StepsOptions {
  /** The store as the engine reads it: decoded. */
  readonly store: StepsDeps["store"];
  /** How long its handler stays awake while it waits for steps and nothing changes. */
  readonly awakeTimeoutMs: number;
  /** The task or its app has `replay: "strict"`. */
  readonly isStrict: boolean;
  /** A position in the queue for the next task that it starts. */
  nextSequence(): string;
  /** The outcome after `tries` failures, by the policy of a step or else that of the task. */
  verdict(end: unknown, tries: number, retry: RetryRecord | undefined, isUndo?: boolean): Outcome;
  /** Wakes the task, whose next call of the handler is to stay awake for `awakeMs`. */
  wake(awakeMs: number): void;
}
