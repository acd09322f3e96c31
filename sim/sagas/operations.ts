/** What operators do with sagas, as data, and how a process executes it. */
import type { App } from "../../src/app/app.ts";
import { isEtaskError } from "../../src/base/errors.ts";
import type { DelayOptions } from "../../src/task/define/enqueue-options.ts";
import type { BaseTask } from "../../src/task/define/task.ts";
import type { Performer } from "../world/performer.ts";
import { NOTE } from "./handlers.ts";
import type { SagaInput } from "./program.ts";

/** A new input, a new time, or both. */
export interface Change {
  readonly input?: SagaInput;
  readonly in?: number;
}

/** A step by its name, or by its position among those that the plan of a retry lists. */
export type StepChoice = string | number;

/** An operation on one task. With `dies`, its caller is killed right after its first commit. */
export type Operation = { readonly dies?: true } & (
  | { readonly kind: "cancel"; readonly graceMs: number }
  | ({ readonly kind: "retry"; readonly from?: StepChoice; readonly rerun?: StepChoice } & Change)
  /** Retries the first task below it whose undo has failed. */
  | { readonly kind: "retry below" }
  /** With `step`, it resolves the step or the undo that the error of the task names. */
  | { readonly kind: "resolve"; readonly step?: true }
  | ({ readonly kind: "edit" } & Change)
  | { readonly kind: "remove" | "why" }
  | { readonly kind: "signal"; readonly note: string }
  | ({ readonly kind: "signal or start"; readonly note: string } & Order)
  | ({ readonly kind: "enqueue" } & Order)
);

/** A new saga. */
export interface Order {
  readonly name: string;
  readonly input: SagaInput;
  readonly options: DelayOptions;
}

/** Operations that follow each other without a pause. "end" waits for the end of the task. */
export interface OperatorAct {
  readonly kind: "operate";
  readonly id: string;
  readonly operations: readonly (Operation | "end")[];
}

/** Enqueues an order, and records it in the ledger. */
type Enqueue = (order: Order) => Promise<void>;

const END_MS_MAX = 6_000;
/** The last operation that each process has begun. */
const LAST_CALLS = new WeakMap<App, Promise<unknown>>();

/** Executes the operations, whether or not the earlier ones are refused. */
export async function operate({ id, operations }: OperatorAct, doer: Performer, enqueue: Enqueue) {
  const { app } = doer;
  for (const operation of operations) {
    if (operation === "end") {
      await refusalOf(app.tasks.handle(id).settle({ timeout: END_MS_MAX }));
      continue;
    }
    const queued = Promise.resolve(LAST_CALLS.get(app)).then(() =>
      call(id, operation, doer, enqueue),
    );
    LAST_CALLS.set(app, queued);
    await queued;
  }
}

async function call(id: string, operation: Operation, doer: Performer, enqueue: Enqueue) {
  const { clock, process, ledger } = doer;
  const { diary } = ledger;
  const doubts = doer.doubts?.();
  const isKept = ledger.span(process);
  const isUnsure = () => doer.doubts?.() !== doubts || !isKept();
  const begun = { id, operation, isUnsure, committed: () => operation.dies && doer.die?.() };
  const since = clock.monotonic();
  diary.calls.set(process, begun);
  const refusal = await refusalOf(execute(id, operation, doer, enqueue));
  diary.calls.delete(process);
  doer.note(`${operation.kind} ${id}: ${refusal ?? "done"}`);
  if (!refusal) diary.count(nameOf(operation));
  diary.onAnswer(begun, { refusal, ms: clock.monotonic() - since });
}

/** The kind of an operation, with the options that change what it does. */
function nameOf(operation: Operation): string {
  const options = ["from", "rerun", "step", "input", "in"].filter((each) => each in operation);
  const isChange = ["retry", "resolve", "edit"].includes(operation.kind);
  return [operation.kind, ...(isChange ? options.slice(0, 1) : [])].join(" ");
}

async function execute(id: string, operation: Operation, doer: Performer, enqueue: Enqueue) {
  const { app, ledger } = doer;
  const { tasks } = app;
  switch (operation.kind) {
    case "cancel":
      return tasks.cancel(id, { grace: operation.graceMs });
    case "retry": {
      const from = await stepOf(app, id, operation.from);
      const rerun = await stepOf(app, id, operation.rerun);
      const steps = { ...(from && { from }), ...(rerun && { rerun: [rerun] }) };
      return ledger.retrying(
        id,
        tasks.retry(id, { ...changeOf(operation), ...steps, force: true }),
      );
    }
    case "retry below": {
      const { items } = await tasks.failed();
      const child = items.find((letter) => letter.id.startsWith(`${id}/`));
      return tasks.retry(child?.id ?? `${id}/none`, { force: true });
    }
    case "resolve": {
      if (!operation.step) return tasks.resolve(id, { result: "resolved", force: true });
      const { message = "" } = (await tasks.get(id))?.error ?? {};
      const [step = "none"] = /\d\.\d|\buse(-[a-z]+)?(#\d+)?/.exec(message) ?? [];
      const isUndo = message.includes("could not undo");
      const given = isUndo ? { step: `undo of ${step}` } : { step, result: "resolved" };
      return tasks.resolve(id, { ...given, force: true });
    }
    case "edit":
      ledger.moved.add(id);
      return tasks.edit(id, changeOf(operation));
    case "remove":
      ledger.removed.add(id);
      return tasks.remove(id);
    case "why":
      return explain(id, doer);
    case "signal":
      return tasks.signal(id, NOTE, operation.note, { id: operation.note });
    case "signal or start": {
      const { name, input, note, options } = operation;
      const task = app.registry.find(name) as BaseTask;
      return task.signalOrStart(input, NOTE, note, { ...options, id, signalId: note });
    }
    case "enqueue":
      return enqueue({ ...operation, options: { ...operation.options, id } });
  }
}

/** `why` must name a task for which a new run waits. */
async function explain(id: string, { app, ledger: { diary } }: Performer): Promise<void> {
  const [before, run] = [diary.awaitedBy(id), diary.newRunOf(id)];
  const text = JSON.stringify(await app.tasks.why(id));
  const after = diary.awaitedBy(id);
  // Between two runs that both wait, the task has ended, and `why` may have seen that.
  if (diary.newRunOf(id) !== run) return;
  if (!before.some((each) => after.includes(each))) return;
  diary.count("why of a waiting run");
  if ([...before, ...after].some((each) => text.includes(each))) return;
  diary.onWrong("R5", id, `why does not say that it waits for ${after[0]}: ${text}`);
}

function changeOf({ input, in: delay }: Change): Change {
  return { ...(input && { input }), ...(delay !== undefined && { in: delay }) };
}

async function stepOf(app: App, id: string, choice: StepChoice | undefined) {
  if (typeof choice !== "number") return choice;
  const { keeps, reruns } = await app.tasks.retry(id, { dryRun: true });
  const names = [...keeps, ...reruns];
  return names[choice % names.length];
}

/** The code of the error with which the queue refuses a call. Other errors are thrown. */
export async function refusalOf(answer: Promise<unknown>): Promise<string | undefined> {
  try {
    await answer;
    return undefined;
  } catch (error) {
    if (!isEtaskError(error)) throw error;
    return error.code;
  }
}
