/**
 * Passes a handler's outputs (log lines, progress reports and costs) on to their writers, except
 * those that a replay repeats.
 *
 * A workflow's handler runs from its beginning each time that the workflow resumes. If it logs two
 * lines and then sleeps, the replay must skip two lines. So the number of outputs is stored (as
 * `told`), with the revision of the last event, such as a step's result, that the handler had
 * received (as `toldAt`). A replay skips that many outputs, as long as it has received no later
 * event.
 *
 * The count is stored in the task's state with the attempt's outcome, and also with each write of
 * the log, so that it survives a crash.
 */

import { publish } from "../../base/events/events.ts";
import { addToTimeline, isTimelineFollowed } from "../../base/events/timeline.ts";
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
  onTaskLost(what: string): void;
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
  /** The outputs of earlier calls of the handler. */
  #alreadyWritten: OutputCount;
  /** The number of outputs in this call of the handler. */
  #count = 0;
  /** That number when the handler last received an event. */
  #countAtEvent = 0;

  constructor(deps: OutputDeps, run: OutputRun) {
    const { told = 0, toldAt = 0 } = run.attempt.state;
    this.#deps = deps;
    this.#run = run;
    this.#alreadyWritten = { told, toldAt };
    this.progress = new ProgressReporter(deps.store, deps.runtime, run, () =>
      run.onTaskLost("progress"),
    );
  }

  log(text: string): void {
    requireLogText(text);
    if (this.#isClosed || this.#countAndCheckRepeat()) return;
    const counts = () => ({ told: this.#outputCountInLog(), relayed: this.relayed });
    const events = { stale: () => this.#run.onTaskLost("log"), counts };
    this.#log ??= new LogWriter({ ...this.#deps, ...events }, this.#run);
    this.#log.add(text);
    if (isTimelineFollowed()) addToTimeline(this.#run.attempt, { is: "log", text });
  }

  /** Calls `log`, which adds an agent's lines. These count in `relayed`, and are never skipped. */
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

  report(percent: number | undefined, detail: unknown): void {
    this.progress.set(percent, detail, this.#countAndCheckProgressRepeat());
  }

  advance(delta: number, detail: unknown): void {
    this.progress.advance(delta, detail, this.#countAndCheckProgressRepeat());
  }

  setCost({ cost, limit }: RealCost): void {
    if (this.#isClosed || this.#countAndCheckProgressRepeat()) return;
    const { id, costs } = this.#run.attempt;
    const lacksBudget = costs?.set(cost, limit) === false;
    if (!lacksBudget || limit === undefined) return;
    publish("etask:limit:unknown", { id, limit, option: "setCost" });
  }

  /** Takes the count from the log, which is ahead of the task's state after a crash. */
  async loadCount(): Promise<void> {
    const { id, state } = this.#run.attempt;
    const inLog = (await readLogRecords(this.#deps.store, id)).at(-1)?.told;
    // Ignore a count from before a manual retry (`generation`) or before `again()` (`round`).
    if (inLog?.generation !== generationOf(state) || inLog.told <= this.#alreadyWritten.told)
      return;
    if (roundOf(inLog) !== roundOf(this.#run.spec)) return;
    this.#alreadyWritten = { told: inLog.told, toldAt: inLog.toldAt };
  }

  /** Rewrites the log, which has to store the count now that the handler may be replayed. */
  onFirstStep(): void {
    this.#log?.touch();
  }

  /** Called before the handler receives an event. */
  onDeliver(): void {
    this.#countAtEvent = this.#count;
  }

  onHandlerRestart(lastEvent: Revision): void {
    this.#alreadyWritten = this.#outputCountUpTo(lastEvent);
    this.#count = 0;
    this.#countAtEvent = 0;
    this.progress.onHandlerRestart();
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

  /** The fields that the outcome adds to the state: the count, and whether there is a log. */
  get stateFields(): Partial<SharedFields> | undefined {
    const { workflow } = this.#run;
    const logged = this.#log && { logged: 1 };
    if (!workflow || this.#count === 0) return logged;
    return { ...logged, ...this.#outputCountUpTo(workflow.history.revision) };
  }

  /** Counts an output, and returns whether an earlier call has written it. */
  #countAndCheckRepeat(): boolean {
    const { workflow, spec } = this.#run;
    // Neither the code of a `ctx.step` nor a chunk of a map is replayed, so their output is new.
    if (workflow?.currentTry || spec?.chunk || this.#isRelaying) return false;
    this.#count += 1;
    const { told, toldAt } = this.#alreadyWritten;
    return this.#count <= told && (workflow?.history.revision ?? 0) <= toldAt;
  }

  /**
   * Also treats a report as a repeat while the handler replays recorded events. Reports do not
   * store the count, so after a crash only the history shows how far the handler had got.
   */
  #countAndCheckProgressRepeat(): boolean {
    const { workflow } = this.#run;
    return (
      this.#countAndCheckRepeat() ||
      (workflow?.history.isReplaying === true && !workflow.currentTry)
    );
  }

  /** The count to store if the handler's last event has this revision. It covers earlier calls. */
  #outputCountUpTo(revision: Revision): OutputCount {
    const { told, toldAt } = this.#alreadyWritten;
    const count = revision <= toldAt ? Math.max(told, this.#count) : this.#count;
    return { told: count, toldAt: Math.max(toldAt, revision) };
  }

  /** The count for a write of the log, with the run that it belongs to. Only workflows have one. */
  #outputCountInLog(): LogRecord["told"] {
    const { workflow, spec } = this.#run;
    if (!workflow) return undefined;
    const count = this.#outputCountUpTo(workflow.history.revision);
    return { ...count, generation: workflow.journal.generation, round: spec?.round };
  }
}
