/**
 * Passes a handler's *outputs*, its log lines and progress reports, on to their writers, except
 * those that a replay repeats.
 *
 * A workflow's handler runs from its beginning each time that the workflow resumes, and would log
 * the same lines again. So the outputs are counted. The count (`told`) is stored together with the
 * revision of the last event, such as a step's result, that the handler had received (`toldAt`).
 * The next call of the handler skips its first `told` outputs, as long as it has received no later
 * event.
 *
 * The count is stored in the task's state with the attempt's outcome, and also with each write of
 * the log, so that it survives a crash.
 */

import { publish } from "../../base/events/events.ts";
import { isStoryFollowed, tell } from "../../base/events/story.ts";
import type { Write } from "../../store/part.ts";
import type { Revision } from "../../store/store.ts";
import type { HeldAttempt } from "../../task/attempts/attempt.ts";
import { readLogRecords, requireLogText } from "../../task/attempts/log.ts";
import type { RealCost } from "../../task/define/limit-options.ts";
import { generationOf, roundOf } from "../../task/records/current.ts";
import type { LogRecord, SpecRecord } from "../../task/records/records.ts";
import type { SharedFields, StateRecord } from "../../task/records/state-record.ts";
import type { Workflow } from "../steps/engine/workflow.ts";
import { type LogDeps, LogWriter } from "./log-writer.ts";
import { ProgressReporter } from "./progress-reporter.ts";

/** The number of a handler's outputs, and the revision of the last event that it had received. */
type OutputCount = Required<Pick<StateRecord, "told" | "toldAt">>;

type OutputDeps = Pick<LogDeps, "store" | "coder" | "runtime" | "giveUp">;

interface OutputRun extends HeldAttempt {
  readonly spec: SpecRecord | undefined;
  readonly workflow: Workflow | undefined;
  /** Called when the store has refused a write, because the attempt no longer holds its task. */
  lose(what: string): void;
}

/** The outputs of a handler in one attempt. */
export class HandlerOutput {
  readonly progress: ProgressReporter;
  /** For each call to an agent, how many of its lines the log has. Stored with the log. */
  relayed: LogRecord["relayed"];
  readonly #deps: OutputDeps;
  readonly #run: OutputRun;
  #log: LogWriter | undefined;
  #isClosed = false;
  #isRelaying = false;
  /** What earlier calls have written. */
  #earlierCalls: OutputCount;
  /** The number of outputs in this call of the handler. */
  #count = 0;
  /** That number when the handler last received an event. */
  #countAtEvent = 0;

  constructor(deps: OutputDeps, run: OutputRun) {
    const { told = 0, toldAt = 0 } = run.attempt.state;
    this.#deps = deps;
    this.#run = run;
    this.#earlierCalls = { told, toldAt };
    this.progress = new ProgressReporter(deps.store, deps.runtime, run, () => run.lose("progress"));
  }

  /** See `TaskContext.log`. */
  log(text: string): void {
    requireLogText(text);
    if (this.#isClosed || this.#countAndCheckRepeat()) return;
    const counts = () => ({ told: this.#outputCountInLog(), relayed: this.relayed });
    const events = { stale: () => this.#run.lose("log"), counts };
    this.#log ??= new LogWriter({ ...this.#deps, ...events }, this.#run);
    this.#log.add(text);
    if (isStoryFollowed()) tell(this.#run.attempt, { is: "log", text });
  }

  /**
   * Calls `log`, which adds an agent's lines. These are counted in `relayed`, and never skipped.
   */
  relay(log: () => void, relayed: LogRecord["relayed"]): void {
    if (this.#isClosed) return;
    this.relayed = relayed;
    this.#isRelaying = true;
    try {
      log();
    } finally {
      this.#isRelaying = false;
    }
  }

  /** See `TaskContext.progress`. */
  report(percent: number | undefined, detail: unknown): void {
    this.progress.set(percent, detail, this.#countAndCheckProgressRepeat());
  }

  /** See `TaskContext.advance`. */
  advance(delta: number, detail: unknown): void {
    this.progress.advance(delta, detail, this.#countAndCheckProgressRepeat());
  }

  /** See `TaskContext.setCost`. */
  setCost({ cost, limit }: RealCost): void {
    if (this.#isClosed || this.#countAndCheckProgressRepeat()) return;
    const { id, costs } = this.#run.attempt;
    // `set` returns false if the task has no such budget. Warn if the caller has named one.
    if (costs?.set(cost, limit) !== false || limit === undefined) return;
    publish("etask:limit:unknown", { id, limit, option: "setCost" });
  }

  /** Takes the count from the log, which is ahead of the task's state after a crash. */
  async recall(): Promise<void> {
    const { id, state } = this.#run.attempt;
    const last = (await readLogRecords(this.#deps.store, id)).at(-1)?.told;
    // Ignore a count from before a manual retry (`generation`) or before `again()` (`round`).
    if (last?.generation !== generationOf(state) || last.told <= this.#earlierCalls.told) return;
    if (roundOf(last) !== roundOf(this.#run.spec)) return;
    this.#earlierCalls = { told: last.told, toldAt: last.toldAt };
  }

  /**
   * Called when the handler first uses a step. Rewrites the log, which now has to store the count.
   */
  usesSteps(): void {
    this.#log?.touch();
  }

  /** Called before the handler receives an event. */
  delivers(): void {
    this.#countAtEvent = this.#count;
  }

  /**
   * Called before the handler is called again in this attempt. `revision`: that of its last event.
   */
  again(revision: Revision): void {
    this.#earlierCalls = this.#outputCountUpTo(revision);
    this.#count = 0;
    this.#countAtEvent = 0;
    this.progress.again();
  }

  /** Drops all later outputs. Returns the write of the last progress, if the outcome needs it. */
  closeProgress(): readonly Write[] {
    this.#isClosed = true;
    return this.progress.close();
  }

  /** Closes the log. Resolves to the writes of its last lines; `undefined` if there is no log. */
  closeLog(hasFailed: boolean): Promise<readonly Write[]> | undefined {
    // After a failure, what the handler did since its last event is done again, and logged again.
    if (hasFailed && this.#run.workflow) {
      this.#count = this.#countAtEvent;
      this.#log?.touch();
    }
    return this.#log?.close();
  }

  /**
   * The fields that the outcome adds to the task's state: the count, and whether there is a log.
   */
  get facts(): Partial<SharedFields> | undefined {
    const { workflow } = this.#run;
    const told = workflow && this.#count > 0 && this.#outputCountUpTo(workflow.history.revision);
    return told || this.#log ? { ...(this.#log && { logged: 1 }), ...told } : undefined;
  }

  /** Counts an output, and returns whether an earlier call has written it. */
  #countAndCheckRepeat(): boolean {
    const { workflow, spec } = this.#run;
    // Neither the code of a `ctx.step` nor a chunk of a map is replayed, so their output is new.
    if (workflow?.call || spec?.chunk || this.#isRelaying) return false;
    this.#count += 1;
    const { told, toldAt } = this.#earlierCalls;
    return this.#count <= told && (workflow?.history.revision ?? 0) <= toldAt;
  }

  /**
   * Also treats a report as a repeat while the handler replays recorded events. Reports do not
   * store the count, so after a crash only the history shows how far the handler had got.
   */
  #countAndCheckProgressRepeat(): boolean {
    const { workflow } = this.#run;
    return (
      this.#countAndCheckRepeat() || (workflow?.history.isReplaying === true && !workflow.call)
    );
  }

  /** The count to store if the handler's last event has this revision. It covers earlier calls. */
  #outputCountUpTo(revision: Revision): OutputCount {
    const { told, toldAt } = this.#earlierCalls;
    const count = revision <= toldAt ? Math.max(told, this.#count) : this.#count;
    return { told: count, toldAt: Math.max(toldAt, revision) };
  }

  /** The count for a write of the log, with the run that it belongs to. Only workflows have one. */
  #outputCountInLog(): LogRecord["told"] {
    const { history, journal } = this.#run.workflow ?? {};
    const run = journal && { generation: journal.generation, round: this.#run.spec?.round };
    return history && run && { ...this.#outputCountUpTo(history.revision), ...run };
  }
}
