/**
 * Builds the child tasks of `ctx.run` and `ctx.map`, and the failures that report their ends.
 *
 * A child is built in stages, so that the children of a map can share the early ones:
 * 1. `childDraft` makes an enqueue request from the task's definition and the call's options.
 * 2. `surrounded` passes it through the enqueue middleware.
 * 3. `childRequest` adds one child's id and input.
 * 4. `newTask` turns that into the conditional transaction (a "part") that creates the child.
 *
 * `host` is the workflow's attempt. A "chunk" is a child that runs several inputs of a map. A
 * "spec" is the stored record of what was enqueued.
 */
import { InvalidOptionsError } from "../../../base/errors.ts";
import { enqueuePart } from "../../../broker/enqueue/enqueue.ts";
import { idOf, specOf, withAdditions } from "../../../broker/enqueue/spec.ts";
import type { Write } from "../../../store/part.ts";
import { requestOf } from "../../../task/define/enqueue-request.ts";
import type { EnqueueRequest } from "../../../task/define/enqueuer.ts";
import { hasBudget, limitsFollowInput } from "../../../task/define/limit-options.ts";
import { type Additions, aroundEnqueue } from "../../../task/define/middleware.ts";
import { warnOfStep } from "../../../task/define/option-warning.ts";
import type { RunOptions } from "../../../task/define/steps.ts";
import type { TakenInput } from "../../../task/define/taken-input.ts";
import type { RegisteredTask } from "../../../task/define/task.ts";
import { withChanges } from "../../../task/define/variant.ts";
import { expiredFailure, type TaskFailure } from "../../../task/failure.ts";
import { taskKey } from "../../../task/keys/keyspace.ts";
import { ID_LENGTH_MAX, isId } from "../../../task/keys/names.ts";
import { usesSeeds } from "../../../task/processes/known-layout.ts";
import type { SpecRecord } from "../../../task/records/records.ts";
import type { StateRecord } from "../../../task/records/state-record.ts";
import { formatOf } from "../../../task/records/task-format.ts";
import { seedOfChild } from "../../../task/steps/seeds.ts";
import { tagsFollowInput, withParentTags, withTags } from "../../../task/tags.ts";
import type { NewTask, StepsHost } from "../engine/host.ts";
import type { StepState } from "../engine/step-state.ts";
import { parentRecord } from "./held-above.ts";

/** Retry delay for starting a step's task while the store is full. */
const NO_SPACE_RETRY_MS = 10_000;

/** The id of a step's task. It is derived from the step's name, so retries create no duplicate. */
export function childId(parent: string, name: string): string {
  const id = `${parent}/${name}`;
  if (isId(id)) return id;
  throw new InvalidOptionsError(
    `The step ${name} runs as a task whose id would be ${id}, but an id can have at most ` +
      `${ID_LENGTH_MAX} characters. Give the step a shorter name with the option "as".`,
  );
}

/**
 * The request for a step's task, from its current definition and options, but without its id and
 * input. `unique`, `throttle` and `debounce` are left out: the id already makes the task unique,
 * and a step must not join a task from elsewhere.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`)
 */
export function childDraft(
  task: RegisteredTask,
  host: StepsHost,
  { largeResult, ...options }: Omit<RunOptions, "as">,
  isChunk = false,
): EnqueueRequest {
  const { priority } = host.attempt.position;
  const hasInputLimit = limitsFollowInput(task.limit);
  if (isChunk && (hasInputLimit || hasBudget(task.limit))) {
    const limit = hasInputLimit ? "a limit that depends on its input" : "a budget";
    throw new InvalidOptionsError(
      `Task ${task.name} has ${limit}, so it cannot be chunked. Remove the chunk option.`,
    );
  }
  const computesTags = tagsFollowInput(task.tags);
  if (isChunk && computesTags) {
    throw new InvalidOptionsError(
      `Task ${task.name} has tags that depend on its input, so it cannot be chunked. Remove the ` +
        "chunk option, or its tags: a step has those of its workflow anyway.",
    );
  }
  const needsOwnTask =
    (options.atMostOnce ?? task.atMostOnce) ? "atMostOnce" : task.onFailed && "onFailed";
  if (isChunk && needsOwnTask) {
    throw new InvalidOptionsError(
      `Task ${task.name} has ${needsOwnTask}, so each input needs its own task. Remove the chunk ` +
        "option.",
    );
  }
  // Hide all that depends on the input. `childRequest` adds the results of these later.
  const withoutInput = {
    input: undefined,
    wrap: undefined,
    agentOf: undefined,
    ...(hasInputLimit && { limit: undefined }),
    ...(computesTags && { tags: undefined }),
  };
  warnOfStep(task, isChunk ? "chunk" : "run");
  const noDeduplication = { unique: undefined, throttle: undefined, debounce: undefined };
  const inheritedPriority = task.priority === undefined && { priority };
  const reducedTask = withMembers(task, {
    ...noDeduplication,
    ...withoutInput,
    ...inheritedPriority,
  });
  const made = requestOf(reducedTask, undefined, 0, withChanges(task, options));
  // `requestOf` returns a promise only for a task with a schema, and that is hidden.
  const draft = made as EnqueueRequest;
  const settings = withParentTags(draft.options.settings, host.spec);
  const parent = { ...parentRecord(host), ...(largeResult && { large: 1 }) };
  return { ...draft, options: { ...draft.options, settings }, parent };
}

/** Completes a {@link childDraft} with the id, the input and the input's limits, tags and agent. */
export function childRequest(
  draft: EnqueueRequest,
  id: string,
  { input, limits, tagged, agent, absent }: TakenInput,
): EnqueueRequest {
  const { options } = draft;
  const settings = withTags(limits ? { ...options.settings, limits } : options.settings, tagged);
  const request = {
    ...draft,
    input,
    options: { ...options, id, settings },
    ...(agent && { agent }),
  };
  return absent ? { ...request, absent } : request;
}

/** Overrides fields of a task. Uses a proxy, because class getters may need the original `this`. */
function withMembers(task: RegisteredTask, overrides: Record<string, unknown>): RegisteredTask {
  return new Proxy(task, {
    get: (target, member) =>
      Object.hasOwn(overrides, member) ? overrides[member as string] : Reflect.get(target, member),
  });
}

/** Calls the enqueue middleware once for `count` tasks. Returns the completed request. */
export function surrounded(
  { middleware }: StepsHost,
  request: EnqueueRequest,
  count: number,
): Promise<EnqueueRequest> {
  const call = { name: request.name, queue: request.options.settings.queue, count };
  const enqueue = async (added: Additions) => withAdditions(request, added);
  return aroundEnqueue(middleware, call, enqueue, () => ({ count }));
}

/** The spec of a step's task that is created now, from its {@link childRequest}. */
export function childSpec(host: StepsHost, request: EnqueueRequest): SpecRecord {
  const createdAt = host.runtime.clock.now();
  const sequence = host.nextSequence();
  const id = idOf(request, sequence);
  // A seed gives a child the same idempotency keys if it is created again after a restore.
  const seed = usesSeeds(host.store) ? seedOfChild(host.spec, id, request.name) : undefined;
  return specOf(request, { createdAt, sequence }, seed);
}

/** Builds the transaction part that creates a task and applies the writes in `also`. */
export function newTask(host: StepsHost, request: EnqueueRequest, also: readonly Write[]): NewTask {
  const spec = childSpec(host, request);
  const part = enqueuePart(spec, formatOf(spec).encode(spec));
  return {
    part: { ...part, writes: [...part.writes, ...also] },
    specKey: taskKey(spec.id, "spec"),
  };
}

/** The state of a step that is paused because the store is full. */
export function noSpace({ runtime }: StepsHost): StepState {
  return {
    is: "paused",
    until: runtime.clock.now() + NO_SPACE_RETRY_MS,
    reason: "room in the store",
  };
}

/** The failure for an id conflict. A plain object: an `Error` costs as much as starting a task. */
export function idTaken(id: string): TaskFailure {
  const message =
    `The id ${id} is already used by another task. Retry once that task is gone. Another ` +
    'name, with "as", would repeat the step in workflows that have finished it.';
  return { name: "StepMisusedError", code: "STEP_MISUSED", message };
}

/** The failure of a task or map that lost a race before it had started. */
export function lostItsRace(name: string): TaskFailure {
  const message = `${name} was cancelled, because it lost a race.`;
  return { name: "TaskCancelledError", code: "TASK_CANCELLED", message };
}

/** Why a step's task did not succeed. */
export function failureOfChild(id: string, { state, error, cancel }: StateRecord): TaskFailure {
  if (state === "failed" && error) return error;
  const why = cancel?.reason === undefined ? "" : `: ${cancel.reason}`;
  if (state === "expired") return expiredFailure(id);
  return {
    name: "TaskCancelledError",
    code: "TASK_CANCELLED",
    message: `Task ${id} was cancelled${why}.`,
  };
}
