/**
 * Refuses by name what cannot be honoured, and says how etask does it. Applications catch such
 * errors and go on without a feature, so each is also logged once. The guide tells users to search
 * their log for "does not support", which every such line contains.
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { inspect } from "node:util";
import { isLoggingOff, logWithoutLogger } from "../base/events/event-log.ts";
import { publish } from "../base/events/events.ts";
import { isFirstWarning } from "../base/first-warning.ts";
import { InvalidOptionsError } from "../index.ts";

const FLOWS = "Start the children from the processor, with job.ctx.run or job.ctx.map.";
const SCHEDULERS = "Use queue.upsertJobScheduler, getJobSchedulers and removeJobScheduler.";
const REDIS = "There is no Redis. Create your own client, or use app.store.";
const METRICS = "Use etask/metrics or etask/otel.";
const MANUAL = "Return or throw from the processor, or use app.tasks.take.";
const SANDBOXES = "Pass a function, or define a task with the option isolate.";
const ONLY_PRO = "It is an option of BullMQ Pro. Define a task with the option limit or batch.";
const OTHERWISE = "Remove its use.";

/** The stack frames of callers that only try a member, and do without it. */
const PROBING_CALLERS = [
  /@bull-board[\\/]api[\\/]/,
  // Asks for the state of the connection at a shutdown.
  /@nestjs[\\/]bullmq[\\/]dist[\\/]utils[\\/]helpers\./,
  /node:internal\/util\/inspect/,
];

const trial = new AsyncLocalStorage<true>();

/** By option, member or class. */
const ADVICE: Readonly<Record<string, string>> = {
  ...each("FlowProducer parent failParentOnFailure continueParentOnFailure", FLOWS),
  ...each("ignoreDependencyOnFailure removeDependencyOnFailure", FLOWS),
  ...each("moveToWaitingChildren getChildrenValues getDependencies getDependenciesCount", FLOWS),
  ...each("getIgnoredChildrenFailures getFailedChildrenValues toFlowEntry", FLOWS),
  ...each("removeChildDependency removeUnprocessedChildren", FLOWS),
  ...each("repeat Repeat repeatJobKey", "Pass the option repeat to queue.add itself."),
  ...each("jobScheduler JobScheduler repeatStrategy", SCHEDULERS),
  ...each("client getBackend backend backendFactory keys toKey scripts redisVersion", REDIS),
  ...each("databaseType RedisConnection QueueKeys Scripts getRanges", REDIS),
  setGlobalRateLimit: "Use the Worker's limiter.",
  ...each("telemetry trace getMetrics exportPrometheusMetrics recordJobCountsMetric", METRICS),
  ...each("getNextJob processJob moveToCompleted moveToFailed extendJobLocks", MANUAL),
  ...each("asJSONSandbox", SANDBOXES),
  "a sandboxed processor": SANDBOXES,
  ...each("group batch", ONLY_PRO),
  ...each("create createBulk addJob fromJSON", "Use queue.add and queue.getJob."),
  ...each("addJobLog updateJobProgress", "Call job.log or job.updateProgress in the processor."),
  ...each("QueueEventsProducer", "Add a job to another queue, or use your own Redis client."),
  ...each("QueueScheduler", "Delayed and stalled jobs need none, as since BullMQ 2. Remove it."),
  ...each("getCountsPerPriority", "Use getWaitingCount and getPrioritizedCount."),
  ...each("maxStartedAttempts", "Use the job's option attempts."),
  ...each("lifo", "Use the option priority."),
  ...each("lastEventId", "Use app.tasks.watch({ after })."),
  ...each("offset", "Use startDate."),
  ...each("getDeduplicationJobId getDebounceJobId", "Use the id that add returns for a duplicate."),
  ...each("removeDeduplicationKey removeDebounceKey", "Remove the job, or use another id."),
};

function each(names: string, advice: string): Record<string, string> {
  return Object.fromEntries(names.split(" ").map((name) => [name, advice]));
}

/** The error for a feature that is not supported. It is logged. */
export function unsupported(what: string, advice?: string): InvalidOptionsError {
  return logged(refusalOf(what, advice));
}

/** The error for a member that is not supported, such as `queue.toKey`. It is logged. */
export function unsupportedMember(owner: string, name: string): InvalidOptionsError {
  return logged(refusalOfMember(owner, name));
}

/** Like {@link unsupportedMember}, but not logged yet. */
export function refusalOfMember(owner: string, name: string): InvalidOptionsError {
  return refusalOf(`${owner}.${name}`, adviceFor(name));
}

function refusalOf(what: string, advice?: string): InvalidOptionsError {
  const fix = advice ?? adviceFor(what) ?? OTHERWISE;
  return new InvalidOptionsError(`etask/bullmq does not support ${what}. ${fix}`);
}

/** Logs a refusal once in a process, unless its stack shows a mere probe. Returns the error. */
export function logged<Refusal extends Error>(
  error: Refusal,
  refusal: string = error.message,
): Refusal {
  const isProbe =
    trial.getStore() || PROBING_CALLERS.some((frame) => frame.test(String(error.stack)));
  if (isProbe || !isFirstWarning(`refusal ${refusal}`)) return error;
  publish("etask:bullmq:refused", { refusal });
  if (!isLoggingOff()) logWithoutLogger("etask:bullmq:refused", { refusal });
  return error;
}

/** Logs none of the refusals in `work`, which only finds out what would be refused. */
export function asTrial<Result>(work: () => Result): Result {
  return trial.run(true, work);
}

/** Logs that a feature is not supported, where the call goes on without it. */
export function logUnsupported(what: string, advice: string): void {
  unsupported(what, advice);
}

function adviceFor(name: string): string | undefined {
  return Object.hasOwn(ADVICE, name) ? ADVICE[name] : undefined;
}

/** The error for a value that is not allowed. It is logged without the value, which may vary. */
export function invalid(field: string, rule: string, given: unknown): InvalidOptionsError {
  const error = new InvalidOptionsError(
    `${field} must be ${rule}; got ${inspect(given, { depth: 0 })}.`,
  );
  return logged(
    error,
    `etask/bullmq does not support a value that it got. ${field} must be ${rule}.`,
  );
}

/** Names that are separated by spaces. */
export function namesIn(text: string): ReadonlySet<string> {
  return new Set(text.split(" "));
}

function requireObject(owner: string, options: object): void {
  if (Object(options) !== options) throw invalid(`The options of ${owner}`, "an object", options);
}

/** Refuses each option that has a value and is not among `known`, separated by spaces. */
export function refuseUnknown(owner: string, options: object, known: string): void {
  requireObject(owner, options);
  for (const [name, value] of Object.entries(options)) {
    if (value === undefined || ` ${known} `.includes(` ${name} `)) continue;
    const list = `Remove it. The options are: ${known.split(" ").join(", ")}.`;
    throw unsupported(`the option ${name} of ${owner}`, adviceFor(name) ?? list);
  }
}

/** The options that BullMQ reads in one place: those that work here, and those that do not. */
export interface OptionNames {
  readonly owner: string;
  readonly known: ReadonlySet<string>;
  readonly refused: ReadonlySet<string>;
}

/** Refuses the options that only BullMQ honours. Warns of those that it ignores, as we do. */
export function checkNames(options: object, { owner, known, refused }: OptionNames): void {
  requireObject(owner, options);
  for (const name of Object.keys(options)) {
    const value = Object(options)[name];
    if (known.has(name) || value === undefined) continue;
    if (!refused.has(name)) warnIgnored(name, owner);
    else if (value) throw unsupported(`the option ${name} of ${owner}`, adviceFor(name));
  }
}

/** Warns of an option that BullMQ ignores, as we do. */
export function warnIgnored(name: string, owner: string): void {
  warn(`The option ${name} of ${owner} has no effect, as in BullMQ.`);
}

/** Refuses a value that is set, and is not a number from 0 to `max`. */
export function requireAmount(field: string, given: unknown, max: number = Infinity): void {
  if (given === undefined || given === null) return;
  if (typeof given === "number" && given >= 0 && given <= max) return;
  throw invalid(field, max === Infinity ? "a number from 0" : `a number from 0 to ${max}`, given);
}

/** Emits a warning of the process, once for each text. */
export function warn(text: string): void {
  if (isFirstWarning(`bullmq ${text}`)) process.emitWarning(text, { code: "ETASK_BULLMQ" });
}
