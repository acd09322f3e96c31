/**
 * What the workflow engine gets in place of a worker's attempt when a stored workflow is replayed
 * to check a deploy. It only reads, and has no lease and no slot.
 */
import { onAbort } from "../../base/async/aborted.ts";
import type { Revision } from "../../store/store.ts";
import { InvalidCommitError } from "../../store/store-errors.ts";
import type { EncodedStore, PlainStore } from "../../store/views.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import type { Coder } from "../../task/codec/coder.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { currentState } from "../../task/records/current.ts";
import { toRunning } from "../../task/records/next-state.ts";
import { undosIn } from "../../task/steps/undo.ts";
import { findDivergence } from "../steps/engine/divergence.ts";
import type {
  HostCommits,
  HostPolicy,
  HostSlot,
  Pause,
  StepsDeps,
  StepsHost,
} from "../steps/engine/host.ts";
import { Journal } from "../steps/engine/journal.ts";
import { undoMissing } from "../steps/engine/misuse.ts";
import { hadPassed } from "../steps/engine/pause.ts";
import { Workflow } from "../steps/engine/workflow.ts";
import { hangs, problemOf, type ReplayProblem } from "./problem.ts";

/** Shared by all workflows of a replay. */
export interface DryDeps extends Omit<StepsDeps, "store" | "giveUp"> {
  readonly coder: Coder;
  /** How long a handler may take after an event. */
  readonly timeoutMs: number;
}

interface DryRun {
  readonly stored: StoredTask;
  readonly store: PlainStore;
  readonly encodedStore: EncodedStore;
  readonly isStrict: boolean;
  readonly ignoresWaits: boolean;
  /** Aborts when the replay has ended. */
  readonly giveUp: AbortSignal;
  onIdle(): void;
  /** Ends the replay. Only the first call counts. */
  end(problem: ReplayProblem | undefined): void;
}

function nothing(): void {}

function refuse(): never {
  throw new InvalidCommitError("A replay starts and records nothing.");
}

const COMMITS: HostCommits = {
  guardsMax: 1,
  commit: refuse,
  start: refuse,
  lostBy: refuse,
  declaresUndo: nothing,
};

const POLICY: HostPolicy = {
  timeout: undefined,
  judge: refuse,
  claimTry: () => false,
  timedOut: nothing,
  runs: nothing,
};

/** The host of one call of a handler. */
export class DryHost implements StepsHost {
  readonly isDry = true;
  readonly isStopping = false;
  readonly aborted: undefined;
  readonly cancel: undefined;
  readonly commits: HostCommits = COMMITS;
  readonly policy: HostPolicy = POLICY;
  readonly nextSequence: StepsHost["nextSequence"] = refuse;
  readonly slot: HostSlot = {
    wait: (pause) => this.#wait(pause),
    restMs: () => 0,
    rest: () => this.#holdDivergence(),
    resume: () => undefined,
    beforeSleep: refuse,
    onLateActivity: nothing,
  };
  readonly runtime: StepsHost["runtime"];
  readonly middleware: StepsHost["middleware"];
  readonly resultBytesMax: StepsHost["resultBytesMax"];
  readonly coder: Coder;
  readonly store: PlainStore;
  readonly encodedStore: EncodedStore;
  readonly giveUp: AbortSignal;
  readonly isStrict: boolean;
  readonly ignoresWaits: boolean;
  readonly spec: StepsHost["spec"];
  readonly attempt: Attempt;
  readonly journal: Journal;
  readonly end: DryRun["end"];
  calledAt = 0;
  isCalling = false;
  readonly #timeoutMs: number;
  readonly #onIdle: () => void;
  #workflow: Workflow | undefined;
  #timer: AbortController | undefined;

  constructor(deps: DryDeps, run: DryRun) {
    this.runtime = deps.runtime;
    this.middleware = deps.middleware;
    this.resultBytesMax = deps.resultBytesMax;
    this.coder = deps.coder;
    this.#timeoutMs = deps.timeoutMs;
    this.store = run.store;
    this.encodedStore = run.encodedStore;
    this.giveUp = run.giveUp;
    this.isStrict = run.isStrict;
    this.ignoresWaits = run.ignoresWaits;
    this.end = run.end;
    this.#onIdle = run.onIdle;
    this.spec = run.stored.spec;
    this.attempt = nextAttempt(run.stored, deps.runtime.clock.now());
    this.journal = new Journal(this);
    onAbort(run.giveUp, (reason) => {
      this.#timer?.abort(reason);
      this.#workflow?.close(true);
    });
  }

  /** Created at its first use, as in a worker: `ctx.since` depends on that moment. */
  get workflow(): Workflow {
    this.#workflow ??= new Workflow(this, this.journal);
    if (this.giveUp.aborted) this.#workflow.close(true);
    return this.#workflow;
  }

  /** Gives the handler its whole timeout again, after `graceMs`. */
  restartTimeout(graceMs = 0): void {
    if (this.giveUp.aborted) return;
    this.#timer?.abort("restarted");
    this.#timer = new AbortController();
    const timedOut = () => {
      if (this.workflow.reads.arePending) this.restartTimeout();
      // At the end of its history, a handler may take as long as it likes.
      else this.end(hadPassed(this.workflow) ? hangs(this.#timeoutMs) : undefined);
    };
    this.runtime.clock.sleep(graceMs + this.#timeoutMs, this.#timer.signal).then(timedOut, nothing);
  }

  /** Ends the replay before an event that leads only to code which no call has finished yet. */
  replays(revision: Revision): boolean {
    const { workflow } = this;
    const { history, undos } = workflow;
    // An event without a revision is the refusal of a step.
    if (revision === 0 || history.isReplaying || !undos.areGiven) return false;
    // With `atMostOnce`, the code after the last step must not begin twice.
    if (findDivergence(workflow) || (hadPassed(workflow) && !this.spec.atMostOnce)) return false;
    workflow.close(true);
    this.leave();
    return true;
  }

  delivers(): void {
    this.restartTimeout();
  }

  pauses(error: unknown): void {
    this.end(problemOf(error, "pause"));
  }

  /** The history is replayed. A workflow that is being undone needs all of its undos by now. */
  leave(): void {
    const { undos, journal } = this.workflow;
    const [key, undo] =
      [...undosIn(journal.recordsOf(""))].find(([key]) => undos.awaits(key)) ?? [];
    if (key === undefined) this.end(undefined);
    else this.fail(undoMissing(undo?.record.name ?? key, !undo?.record.unsure, undefined));
  }

  fail(error: unknown): void {
    this.end(problemOf(error, "fail"));
  }

  /** The engine waits, because I/O of the handler may yet end a divergence. */
  #holdDivergence(): void {
    this.restartTimeout(findDivergence(this.workflow)?.timeoutMs);
    this.#onIdle();
  }

  /** The engine waits for a branch that was slow before, which is not the handler's fault. */
  async #wait({ ms, wakeup }: Pause): Promise<boolean> {
    if (Number.isFinite(ms)) {
      this.restartTimeout(ms);
      await wakeup.waitFor(ms, this.runtime.clock);
    } else await wakeup.wait();
    return false;
  }
}

/** The attempt that a worker would have, had it taken the task at the moment of the read. */
function nextAttempt({ id, spec, state: record, readRevision }: StoredTask, now: number): Attempt {
  const { name, queue, priority } = spec;
  const before = currentState(spec, record);
  const attempt = before.state === "running" ? before.attempt : before.attempt + 1;
  return {
    id,
    fence: readRevision,
    bytes: 0,
    ready: { id, name },
    position: { queue, priority, sequence: "" },
    state: toRunning(before, now, { attempt, takenAt: now, worker: "replay" }),
  };
}
