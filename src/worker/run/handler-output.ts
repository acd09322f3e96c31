/**
 * Passes on the log lines and progress reports of a handler, except those that a replay repeats.
 *
 * The outputs are counted (`told`). The count is stored with the outcome of the attempt, and with
 * each write of the log, so that it also survives a crash. The next call of the handler skips as
 * many outputs, as long as it has received no event after the revision `toldAt`.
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
  lose(what: string): void;
}

/** The outputs of a handler in one attempt. */
export class HandlerOutput {
  readonly progress: ProgressReporter;
  /** Stored with each write of the log. */
  relayed: LogRecord["relayed"];
  readonly #deps: OutputDeps;
  readonly #run: OutputRun;
  #log: LogWriter | undefined;
  #isClosed = false;
  #relays = false;
  /** What earlier calls have written. */
  #before: OutputCount;
  /** Outputs in this call, and the same when the handler last received an event. */
  #count = 0;
  #countAtEvent = 0;

  constructor(deps: OutputDeps, run: OutputRun) {
    const { told = 0, toldAt = 0 } = run.attempt.state;
    this.#deps = deps;
    this.#run = run;
    this.#before = { told, toldAt };
    this.progress = new ProgressReporter(deps.store, deps.runtime, run, () => run.lose("progress"));
  }

  /** See `TaskContext.log`. */
  log(text: string): void {
    requireLogText(text);
    if (this.#isClosed || this.#repeats()) return;
    const counts = () => ({ told: this.#outputCountInLog(), relayed: this.relayed });
    const events = { stale: () => this.#run.lose("log"), counts };
    this.#log ??= new LogWriter({ ...this.#deps, ...events }, this.#run);
    this.#log.add(text);
    if (isStoryFollowed()) tell(this.#run.attempt, { is: "log", text });
  }

  /** Calls `log` for lines of an agent, which are counted by `relayed` instead. */
  relay(log: () => void, relayed: LogRecord["relayed"]): void {
    if (this.#isClosed) return;
    this.relayed = relayed;
    this.#relays = true;
    try {
      log();
    } finally {
      this.#relays = false;
    }
  }

  /** See `TaskContext.progress`. */
  report(percent: number | undefined, detail: unknown): void {
    this.progress.set(percent, detail, this.#repeatsProgress());
  }

  /** See `TaskContext.advance`. */
  advance(delta: number, detail: unknown): void {
    this.progress.advance(delta, detail, this.#repeatsProgress());
  }

  /** See `TaskContext.setCost`. */
  setCost({ cost, limit }: RealCost): void {
    if (this.#isClosed || this.#repeatsProgress()) return;
    const { id, costs } = this.#run.attempt;
    if (costs?.set(cost, limit) !== false || limit === undefined) return;
    publish("etask:limit:unknown", { id, limit, option: "setCost" });
  }

  /** Takes the count from the log, which is ahead of the task's state after a crash. */
  async recall(): Promise<void> {
    const { id, state } = this.#run.attempt;
    const last = (await readLogRecords(this.#deps.store, id)).at(-1)?.told;
    if (last?.generation !== generationOf(state) || last.told <= this.#before.told) return;
    if (roundOf(last) !== roundOf(this.#run.spec)) return;
    this.#before = { told: last.told, toldAt: last.toldAt };
  }

  /** Called when the handler first uses a step. From then on, its log has the count. */
  usesSteps(): void {
    this.#log?.touch();
  }

  /** Called before the handler receives an event. */
  delivers(): void {
    this.#countAtEvent = this.#count;
  }

  /** Called before the handler is called again in the same attempt. */
  again(revision: Revision): void {
    this.#before = this.#outputCountUpTo(revision);
    this.#count = 0;
    this.#countAtEvent = 0;
    this.progress.again();
  }

  /** Drops all later outputs. Returns the write of the last progress, if the outcome needs it. */
  closeProgress(): readonly Write[] {
    this.#isClosed = true;
    return this.progress.close();
  }

  /** The writes of the last lines; `undefined` if there is no log. */
  closeLog(hasFailed: boolean): Promise<readonly Write[]> | undefined {
    // After a failure, what the handler did since its last event is done again, and logged again.
    if (hasFailed && this.#run.workflow) {
      this.#count = this.#countAtEvent;
      this.#log?.touch();
    }
    return this.#log?.close();
  }

  /** What the task's state notes with the outcome; `undefined`: nothing. */
  get facts(): Partial<SharedFields> | undefined {
    const { workflow } = this.#run;
    const told = workflow && this.#count > 0 && this.#outputCountUpTo(workflow.history.revision);
    return told || this.#log ? { ...(this.#log && { logged: 1 }), ...told } : undefined;
  }

  /** Counts an output, and returns whether an earlier call has written it. */
  #repeats(): boolean {
    const { workflow, spec } = this.#run;
    // Neither a step's function nor an input of a chunk is replayed, so their output is new.
    if (workflow?.call || spec?.chunk || this.#relays) return false;
    this.#count += 1;
    const { told, toldAt } = this.#before;
    return this.#count <= told && (workflow?.history.revision ?? 0) <= toldAt;
  }

  /** A crash loses the count of reports, but not how far the handler had got. */
  #repeatsProgress(): boolean {
    const { workflow } = this.#run;
    return this.#repeats() || (workflow?.history.isReplaying === true && !workflow.call);
  }

  #outputCountUpTo(revision: Revision): OutputCount {
    const { told, toldAt } = this.#before;
    const count = revision <= toldAt ? Math.max(told, this.#count) : this.#count;
    return { told: count, toldAt: Math.max(toldAt, revision) };
  }

  #outputCountInLog(): LogRecord["told"] {
    const { history, journal } = this.#run.workflow ?? {};
    const run = journal && { generation: journal.generation, round: this.#run.spec?.round };
    return history && run && { ...this.#outputCountUpTo(history.revision), ...run };
  }
}
