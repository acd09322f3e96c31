/**
 * Builds the enqueue requests for the child tasks of `ctx.run` and `ctx.map`. `host` is the attempt
 * of their workflow. There are three stages, so that the children of a map can share the first two:
 * 1. `childTemplate` makes a request without an id and an input.
 * 2. `applyEnqueueMiddleware` adds what the middleware supplies, such as headers.
 * 3. `childRequest` adds one child's id and input.
 */

import { InvalidOptionsError } from "../../../base/errors.ts";
import { withAdditions } from "../../../broker/enqueue/spec.ts";
import { awaitingClaim } from "../../../broker/moves/zombie-markers.ts";
import { refuseCollected } from "../../../task/define/collecting.ts";
import { requestOf } from "../../../task/define/enqueue-request.ts";
import type { EnqueueRequest } from "../../../task/define/enqueuer.ts";
import { AGENT_OF, CANVAS_PARTS, WRAP } from "../../../task/define/internal-members.ts";
import { hasBudget, limitsFollowInput } from "../../../task/define/limit-options.ts";
import { type Additions, aroundEnqueue } from "../../../task/define/middleware.ts";
import type { RunOptions } from "../../../task/define/steps.ts";
import type { TakenInput } from "../../../task/define/taken-input.ts";
import type { RegisteredTask } from "../../../task/define/task.ts";
import { hasOwnLimit, withChanges } from "../../../task/define/variant.ts";
import { ID_LENGTH_MAX, isId } from "../../../task/keys/names.ts";
import { generationOf } from "../../../task/records/current.ts";
import type { ParentRecord } from "../../../task/records/records.ts";
import { tagsFollowInput, withParentTags, withTags } from "../../../task/tags.ts";
import type { StepsHost } from "../engine/host.ts";

/** The id of a step's task. It is derived from the step's name, so retries create no duplicate. */
export function childId(parent: string, name: string): string {
  const id = `${parent}/${name}`;
  if (isId(id)) return id;
  throw new InvalidOptionsError(
    `The step ${name} runs as a task whose id would be ${id}, but an id can have at most ` +
      `${ID_LENGTH_MAX} characters. Give the step a shorter name with the option "as".`,
  );
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) if the options do not fit the task. */
export function childTemplate(
  task: RegisteredTask,
  host: StepsHost,
  { largeResult, ...options }: Omit<RunOptions, "as">,
  isChunk = false,
): EnqueueRequest {
  refuseCollected(task, "the child of a workflow");
  const { priority } = host.attempt.position;
  if (isChunk) requireChunkable(task, options.atMostOnce ?? task.atMostOnce);
  const definition = withOverrides(task, {
    // A step must not join a task from elsewhere. Its request has checked that these are waived.
    [CANVAS_PARTS]: undefined,
    unique: undefined,
    throttle: undefined,
    debounce: undefined,
    // These need the input. `takeInput` applies them to it later.
    input: undefined,
    [WRAP]: undefined,
    [AGENT_OF]: undefined,
    ...(limitsFollowInput(task.limit) && { limit: undefined }),
    ...(tagsFollowInput(task.tags) && { tags: undefined }),
    // The child inherits the priority of its workflow.
    ...(task.priority === undefined && { priority }),
  });
  // There is no input, and so no size limit. Without a schema, `requestOf` returns no promise.
  const request = requestOf(definition, undefined, 0, withChanges(task, options)) as EnqueueRequest;
  const tagged = withParentTags(request.options.settings, host.spec);
  const settings = hasOwnLimit(task) ? { ...tagged, limitsGiven: 1 } : tagged;
  const parent = { ...parentRecord(host), ...(largeResult && { large: 1 }) };
  return { ...request, options: { ...request.options, settings }, parent };
}

/** Refuses the option `chunk` for a task with something that applies to each input on its own. */
function requireChunkable(task: RegisteredTask, atMostOnce: boolean | undefined): void {
  const refusal = (reason: string) => new InvalidOptionsError(`Task ${task.name} has ${reason}.`);
  const noChunks = "so it cannot be chunked. Remove the chunk option";
  const ownTask = "so each input needs its own task. Remove the chunk option";
  const tagAdvice = "or its tags: a step has those of its workflow anyway";
  if (limitsFollowInput(task.limit))
    throw refusal(`a limit that depends on its input, ${noChunks}`);
  if (hasBudget(task.limit)) throw refusal(`a budget, ${noChunks}`);
  if (tagsFollowInput(task.tags))
    throw refusal(`tags that depend on its input, ${noChunks}, ${tagAdvice}`);
  if (atMostOnce) throw refusal(`atMostOnce, ${ownTask}`);
  if (task.onFailed) throw refusal(`onFailed, ${ownTask}`);
}

/**
 * Builds the `parent` field of a child task: the workflow's id, and what the child inherits.
 *
 * For a child that repeats the same work after a retry, pass its `previous` field. Its flag `keyed`
 * must stay, because it decides whether the child's HTTP requests carry its idempotency key or id.
 */
export function parentRecord({ attempt, spec }: StepsHost, previous?: ParentRecord): ParentRecord {
  const { parent, atMostOnce = parent?.atMostOnce } = spec;
  const { id, state } = attempt;
  const isKeyed = !previous || previous.keyed;
  // The permits that this workflow and its ancestors keep until they end, with their holders.
  const ownPermits = (state.kept ?? []).map((key) => [key, id]);
  const held = { ...parent?.held, ...Object.fromEntries(ownPermits) };
  // A claim is the key that a task holds, as for `unique`. The next holder of this one must wait
  // for the child, if the child outlives its attempt.
  const claim = awaitingClaim(spec);
  return {
    id,
    generation: generationOf(state),
    ...(parent && { root: parent.root ?? parent.id }),
    ...(atMostOnce && { atMostOnce }),
    ...(claim && { claim }),
    ...(isKeyed && { keyed: 1 }),
    ...(Object.keys(held).length > 0 && { held }),
  };
}

/** Completes a template with a child's id and input, and with what was computed from the input. */
export function childRequest(
  template: EnqueueRequest,
  id: string,
  { input, limits, tagged: tags, agent, absent: undefinedIndexes }: TakenInput,
): EnqueueRequest {
  const { settings: shared } = template.options;
  const settings = withTags(limits ? { ...shared, limits } : shared, tags);
  const options = { ...template.options, id, settings };
  const request = { ...template, input, options, ...(agent && { agent }) };
  return undefinedIndexes ? { ...request, absent: undefinedIndexes } : request;
}

/** Overrides fields of a task. Uses a proxy, because class getters may need the original `this`. */
function withOverrides(task: RegisteredTask, overrides: object): RegisteredTask {
  return new Proxy(task, {
    get: (target, member) =>
      Reflect.get(Object.hasOwn(overrides, member) ? overrides : target, member),
  });
}

/** Calls the enqueue middleware once for `count` tasks. Returns the completed request. */
export function applyEnqueueMiddleware(
  { middleware }: StepsHost,
  request: EnqueueRequest,
  count: number,
): Promise<EnqueueRequest> {
  const call = { name: request.name, queue: request.options.settings.queue, count };
  const enqueue = async (added: Additions) => withAdditions(request, added);
  return aroundEnqueue(middleware, call, enqueue, () => ({ count }));
}
