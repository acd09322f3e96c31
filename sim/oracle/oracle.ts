/** The checks of the store's history, which run after every revision. */
import type { WatchBatch } from "../../src/store/store.ts";
import { currentState } from "../../src/task/records/current.ts";
import { isFinal } from "../../src/task/records/state.ts";
import type { Ledger } from "../world/ledger.ts";
import { AttemptCheck } from "./attempt-check.ts";
import { BlameCheck } from "./blame-check.ts";
import { FamilyCheck } from "./family-check.ts";
import type { Finding } from "./finding.ts";
import { FlowCheck } from "./flow-check.ts";
import { HistoryCheck } from "./history-check.ts";
import { LimitCheck } from "./limit-check.ts";
import { ScheduleCheck } from "./schedule-check.ts";
import { StartCheck } from "./start-check.ts";
import { TagCheck } from "./tag-check.ts";
import type { TaskNow, TaskStep } from "./task-step.ts";

/** Runs all checks. */
export class Oracle {
  /** The first finding, and any others until the run was stopped. */
  readonly findings: Finding[] = [];
  readonly history: HistoryCheck;
  readonly attempts: AttemptCheck;
  readonly schedules: ScheduleCheck;
  readonly #flows: FlowCheck;
  readonly families: FamilyCheck;
  readonly limits: LimitCheck;
  readonly starts: StartCheck;
  readonly #blame: BlameCheck;
  readonly #tags = new TagCheck();
  #ends = 0;

  constructor(ledger: Ledger) {
    this.history = new HistoryCheck();
    this.#blame = new BlameCheck();
    this.schedules = new ScheduleCheck(this.history);
    this.families = new FamilyCheck(this.history);
    this.attempts = new AttemptCheck(this.history, ledger);
    this.#flows = new FlowCheck(this.history, ledger);
    this.limits = new LimitCheck(this.history, ledger);
    this.starts = new StartCheck(this.history);
  }

  /** Number of ended tasks. */
  get ends(): number {
    return this.#ends;
  }

  /**
   * Checks one revision, and returns the changes of states. `skewMs` is the largest difference
   * between any two readings of clocks until then.
   */
  step(batch: WatchBatch, at: number, skewMs = 0): readonly TaskStep[] {
    const steps = this.history.step(batch);
    this.attempts.step(batch, steps);
    this.schedules.step(batch);
    this.#tags.step(batch);
    this.#blame.step(batch, steps);
    this.#flows.step(batch, steps);
    this.families.step(batch, steps, at);
    this.starts.step(batch, steps, at);
    this.limits.step(batch, steps, { at, skewMs });
    for (const { next } of steps) if (next && isFinal(next.state)) this.#ends += 1;
    this.collect();
    return steps;
  }

  /** Tasks that have not ended. */
  open(): string[] {
    return [...this.history.tasks].filter(([, task]) => isOpen(task)).map(([id]) => id);
  }

  /** Collects the findings of all checks. */
  collect(): void {
    const checks = [
      this.history,
      this.attempts,
      this.schedules,
      this.#blame,
      this.#flows,
      this.families,
      this.limits,
      this.#tags,
    ];
    for (const { findings } of checks) {
      if (findings.length > 0) this.findings.push(...findings.splice(0));
    }
  }
}

function isOpen({ spec, state }: TaskNow): boolean {
  return spec !== undefined && !isFinal(currentState(spec, state).state);
}
