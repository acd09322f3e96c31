/** Refuses by name what cannot be honoured, and says how etask does it. */
import { inspect } from "node:util";
import { InvalidOptionsError } from "../index.ts";

const FLOWS = "Start the children from the processor, with job.ctx.run or job.ctx.map.";
const SCHEDULERS = "Use queue.upsertJobScheduler, getJobSchedulers and removeJobScheduler.";
const REDIS = "There is no Redis. Create your own client, or use app.store.";
const LIMITS = "Use the Worker's limiter, or define a task with the option limit.";
const METRICS = "Use etask/metrics or etask/otel.";
const MANUAL = "Return or throw from the processor, or use app.tasks.take.";
const SANDBOXES = "Pass a function, or define a task with the option isolate.";

/** By option or member. */
const ADVICE: Readonly<Record<string, string>> = {
  ...each("FlowProducer parent failParentOnFailure continueParentOnFailure", FLOWS),
  ...each("ignoreDependencyOnFailure removeDependencyOnFailure", FLOWS),
  ...each("moveToWaitingChildren getChildrenValues getDependencies", FLOWS),
  ...each("repeat getRepeatableJobs removeRepeatable removeRepeatableByKey", SCHEDULERS),
  ...each("client getBackend backendFactory", REDIS),
  ...each("setGlobalConcurrency setGlobalRateLimit", LIMITS),
  ...each("telemetry getMetrics exportPrometheusMetrics", METRICS),
  ...each("getNextJob moveToCompleted moveToFailed", MANUAL),
  ...each("useWorkerThreads workerForkOptions workerThreadsOptions", SANDBOXES),
  "a sandboxed processor": SANDBOXES,
  ...each("debounce", "Use the option deduplication."),
  ...each("lifo", "Use the option priority."),
  ...each("lastEventId", "Use app.tasks.watch({ after })."),
  ...each("offset", "Use startDate."),
  ...each("getDeduplicationJobId", "Use the id of the job that add returns for a duplicate."),
  ...each("removeDeduplicationKey", "Remove the job, or add the next one with another id."),
};

function each(names: string, advice: string): Record<string, string> {
  return Object.fromEntries(names.split(" ").map((name) => [name, advice]));
}

/** The error for a feature that is not supported. */
export function unsupported(what: string, advice?: string): InvalidOptionsError {
  return new InvalidOptionsError(
    `etask/bullmq does not support ${what}. ${advice ?? ADVICE[what]}`,
  );
}

/** The error for a value that is not allowed. */
export function invalid(field: string, rule: string, given: unknown): InvalidOptionsError {
  return new InvalidOptionsError(`${field} must be ${rule}; got ${inspect(given, { depth: 0 })}.`);
}

/** Refuses each option that has a value and is not among `known`, separated by spaces. */
export function refuseUnknown(owner: string, options: object, known: string): void {
  if (Object(options) !== options) throw invalid(`The options of ${owner}`, "an object", options);
  for (const [name, value] of Object.entries(options)) {
    if (value === undefined || ` ${known} `.includes(` ${name} `)) continue;
    const advice = Object.hasOwn(ADVICE, name) ? ADVICE[name] : undefined;
    const list = `Remove it. The options are: ${known.split(" ").join(", ")}.`;
    throw unsupported(`the option ${name} of ${owner}`, advice ?? list);
  }
}

/** Refuses a value that is set, and is not a number from 0 to `max`. */
export function requireAmount(field: string, given: unknown, max: number = Infinity): void {
  if (given === undefined || given === null) return;
  if (typeof given === "number" && given >= 0 && given <= max) return;
  throw invalid(field, max === Infinity ? "a number from 0" : `a number from 0 to ${max}`, given);
}

/** Gives a class methods that refuse. Its type lacks them, so the compiler refuses them first. */
export function refuseMethods(prototype: object, names: string): void {
  for (const name of names.split(" ")) {
    const value = () => Promise.reject(unsupported(name));
    Object.defineProperty(prototype, name, { value, writable: true, configurable: true });
  }
}

const warned = new Set<string>();
const WARNINGS_MAX = 1_000;

/** Emits a warning of the process, once for each text. */
export function warn(text: string): void {
  if (warned.has(text) || warned.size >= WARNINGS_MAX) return;
  warned.add(text);
  process.emitWarning(text, { code: "ETASK_BULLMQ" });
}

/** Exists so that imports resolve. Flows are not supported, so its constructor throws. */
export class FlowProducer {
  constructor(..._given: unknown[]) {
    throw unsupported("FlowProducer");
  }
}
