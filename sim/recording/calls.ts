/** Records the calls of an app that change anything, and their answers. */
import type { App } from "../../src/app/app.ts";
import type { BaseTask } from "../../src/task/define/task.ts";
import type { Call, Order } from "../promises/journal.ts";
import { askedBy } from "../promises/options.ts";
import { NEVER } from "../promises/spans.ts";
import { around, jsonOf, ORDER_HEADER, observed, type Witness } from "./recorder.ts";

/** The recorded methods, by the member of the app that has them. */
const METHODS = {
  tasks: ["cancel", "edit", "retry", "retryMany", "resolve", "remove", "signal", "ask"],
  broker: ["update", "dequeue"],
  queues: ["pause", "resume", "purge", "set"],
  types: ["pause", "resume"],
  limits: ["set", "pause", "resume", "remove"],
  schedules: ["upsert", "edit", "pause", "resume", "remove", "trigger"],
} as const;

/** If the store fails during one of these, `applied` speaks only of the last commit. */
const MANY_COMMITS = ["queues.purge", "types.pause", "retryMany", "erase", "agents.forget"];

/** Records all later calls of an app. */
export function recordCalls(witness: Witness, app: App, tasks: readonly BaseTask[]): void {
  for (const [member, names] of Object.entries(METHODS)) {
    const prefix = member === "tasks" || member === "broker" ? "" : `${member}.`;
    for (const name of names) {
      around(Reflect.get(app, member), name, (original, args) => {
        const [subject, options, value, signalOptions] = args;
        const isSignal = name === "signal" || name === "ask";
        const given = isSignal ? { ...Object(signalOptions), value: jsonOf(value) } : options;
        const call = begin(witness, prefix + (name === "update" ? "edit" : name), subject, given);
        return answered(witness, call, () => original(...args));
      });
    }
  }
  const ofAnyTask = (target: object, name: string, method: string) =>
    around(target, name, (original, args) =>
      answered(witness, begin(witness, method, undefined, {}), () => original(...args)),
    );
  ofAnyTask(app, "erase", "erase");
  ofAnyTask(app.agents, "forget", "agents.forget");
  around(app.tasks, "enqueue", (original, [name, input, options]) => {
    const task = tasks.find((each) => each.name === name) ?? { name: String(name) };
    return recordEnqueue(witness, task, input, Object(options), (all) =>
      original(name, input, all),
    );
  });
}

/** Records the calls of a task's own methods. */
export function recordTaskCalls(witness: Witness, task: BaseTask): void {
  around(task, "signalOrStart", (original, args) => {
    const [input, , value, options] = args;
    const { id, signalId, ...others } = Object(options);
    const given = { ...others, input, id: signalId, value: jsonOf(value) };
    return answered(witness, begin(witness, "signalOrStart", id, given), () => original(...args));
  });
  around(task, "delayMany", (original, [inputs, options]) => {
    const call = begin(witness, "enqueue", undefined, options);
    const placed = (inputs as unknown[]).map((it) =>
      position(witness, call, task, it, Object(options)),
    );
    const send = () => original(inputs, (_: unknown, index: number) => placed[index]?.options);
    const acceptAll = (handles: unknown) => {
      for (const [index, { order }] of placed.entries()) accept(order, Object(handles)[index]);
    };
    // `resume()` continues the same call.
    const followResume = (error: unknown) => {
      if (!Object(error).resume) return;
      around(Object(error), "resume", (resume) => {
        call.until = NEVER;
        return answered(witness, call, resume, acceptAll, isKept);
      });
    };
    const isKept = witness.span();
    return (answered(witness, call, send, acceptAll) as Promise<unknown>).catch((error) => {
      followResume(error);
      throw error;
    });
  });
}

/** Records the enqueue of one task. `send` must use the options that it gets. */
export function recordEnqueue<Given extends object, Result>(
  witness: Witness,
  task: Pick<BaseTask, "name">,
  input: unknown,
  given: Given,
  send: (options: Given) => Result,
): Result {
  const call = begin(witness, "enqueue", undefined, given);
  const { order, options } = position(witness, call, task, input, given);
  return answered(
    witness,
    call,
    () => send(options),
    (handle) => accept(order, handle),
  );
}

function position<Given extends object>(
  { recorder: { journal } }: Witness,
  call: Call,
  task: Pick<BaseTask, "name">,
  input: unknown,
  given: Given,
): { order: Order; options: Given } {
  const asked = askedBy(task.name, { ...task, ...given }, input);
  const order = { call, name: task.name, input: jsonOf(input), asked, tasks: [] };
  const headers = { [ORDER_HEADER]: String(journal.orders.push(order) - 1) };
  return { order, options: { ...given, headers } };
}

function accept(order: Order, handle: unknown): void {
  const { id, created } = Object(handle);
  order.answer = { id, created };
}

function begin({ recorder, process }: Witness, method: string, subject: unknown, given: unknown) {
  const options = { ...Object(given), tx: Object(given).tx !== undefined };
  const named = typeof subject === "string" ? subject : undefined;
  return recorder.call({ process, method, subject: named, options });
}

/** The answer to a call in a transaction promises nothing before the commit. */
function answered<Result>(
  witness: Witness,
  call: Call,
  send: () => Result,
  accepted: (answer: unknown) => void = () => {},
  isKept = witness.span(),
): Result {
  const end = (outcome: Call["outcome"]) => {
    call.until = witness.recorder.now;
    if (isKept() && !call.options.tx) call.outcome = outcome;
  };
  const succeeded = (answer: unknown) => {
    end(call.options.dryRun ? "refused" : "done");
    if (call.outcome === "done") accepted(answer);
  };
  return observed(send, succeeded, (error) => {
    const { code, applied } = Object(error);
    call.code = code;
    // An ask fails after its signal was sent, and a list after some of its tasks.
    const isCutShort = MANY_COMMITS.includes(call.method) && applied !== undefined;
    const isPartial = call.method === "ask" || code === "ENQUEUE_PARTIAL" || isCutShort;
    end(applied === "unknown" || isPartial ? "unknown" : "refused");
  });
}
