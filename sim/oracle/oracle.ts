/** All checks, which run after every revision and at the end. */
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
import { IdentityCheck, type Moment } from "./identity-check.ts";
import { LimitCheck } from "./limit-check.ts";
import { OrderCheck } from "./order-check.ts";
import { ScheduleCheck } from "./schedule-check.ts";
import { StartCheck } from "./start-check.ts";
import { TagCheck } from "./tag-check.ts";
import type { TaskNow, TaskStep } from "./task-step.ts";
import { TimeCheck } from "./time-check.ts";
import { TurnCheck } from "./turn-check.ts";
import { WatchCheck } from "./watch-check.ts";

/** Runs all checks. */
export class Oracle {
  /** The first finding, and any others until the run was stopped. */
  readonly findings: Finding[] = [];
  readonly history: HistoryCheck;
  readonly attempts: AttemptCheck;
  readonly #identity: IdentityCheck;
  readonly schedules: ScheduleCheck;
  readonly #times: TimeCheck;
  readonly #watches: WatchCheck;
  readonly #flows: FlowCheck;
  readonly families: FamilyCheck;
  readonly limits: LimitCheck;
  readonly starts: StartCheck;
  readonly #blame: BlameCheck;
  readonly #order = new OrderCheck();
  readonly #turns = new TurnCheck();
  readonly #tags = new TagCheck();
  readonly #ordered: boolean;
  #ends = 0;

  /** `ordered`: no fault disturbs the order of tasks. */
  constructor(ledger: Ledger, { ordered }: { ordered: boolean }) {
    this.#ordered = ordered;
    this.history = new HistoryCheck();
    this.#blame = new BlameCheck();
    this.schedules = new ScheduleCheck(this.history);
    this.families = new FamilyCheck(this.history);
    this.attempts = new AttemptCheck(this.history, ledger);
    this.#identity = new IdentityCheck(this.history, ledger);
    this.#times = new TimeCheck(ledger);
    this.#watches = new WatchCheck(ledger);
    this.#flows = new FlowCheck(this.history, ledger);
    this.limits = new LimitCheck(this.history, ledger);
    this.starts = new StartCheck(this.history);
  }

  /** Number of ended tasks. */
  get ends(): number {
    return this.#ends;
  }

  /**
   * Checks one revision. `skewMs` is the largest difference between clocks until then; `rangeMs`
   * the largest difference between any two readings, even of one clock at two times; `beatMs` the
   * same for a Beat. Returns the changes of states.
   */
  step(
    batch: WatchBatch,
    when: Moment,
    skewMs: number,
    { rangeMs, beatMs } = { rangeMs: skewMs, beatMs: skewMs },
  ): readonly TaskStep[] {
    this.#identity.before(batch, when);
    const steps = this.history.step(batch);
    this.attempts.step(batch, steps);
    this.schedules.step(batch);
    this.#tags.step(batch);
    this.#times.step(batch, steps, when.at, { skewMs, beatMs });
    this.#watches.step(batch, steps);
    this.#blame.step(batch, steps);
    this.#flows.step(batch, steps);
    this.families.step(batch, steps, when.at);
    this.starts.step(batch, steps, when.at);
    this.limits.step(batch, steps, { at: when.at, skewMs: rangeMs });
    if (this.#ordered) {
      this.#order.step(batch, when.at);
      this.#turns.step(batch, steps, when.at);
      this.starts.checkPassing(batch, steps, when.at);
    }
    for (const { next } of steps) if (next && isFinal(next.state)) this.#ends += 1;
    this.collect();
    return steps;
  }

  /** Checks what can only be judged at the end. */
  finish(): void {
    this.#identity.finish();
    this.#watches.finish();
    this.#turns.finish();
    this.collect();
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
      this.#identity,
      this.schedules,
      this.#times,
      this.#watches,
      this.#blame,
      this.#flows,
      this.families,
      this.limits,
      this.starts,
      this.#order,
      this.#turns,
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
