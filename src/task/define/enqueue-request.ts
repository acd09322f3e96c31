/**
 * Turns the arguments of `delay`, `delayMany` and similar calls into `EnqueueRequest`s, which the
 * broker writes to the store.
 *
 * The options are validated first. Then, for each input, the task's schema is applied, and
 * everything that may depend on the input is computed: the *claim* (the key of `unique`, `throttle`
 * or `debounce`), the limits, the tags, and the agent that an `rpcTask` will call.
 */
import type { StandardSchemaV1 } from "@standard-schema/spec";
import { InvalidOptionsError } from "../../base/errors.ts";
import type { BytesMax } from "../../base/values/payload.ts";
import { inputOf } from "../read/task-payloads.ts";
import { tagsOfDefinition, withTags } from "../tags.ts";
import { examineClaim } from "./claim.ts";
import { type DelayOptions, resolveDelayOptions, type TaskOptions } from "./enqueue-options.ts";
import type { EnqueueRequest } from "./enqueuer.ts";
import { schemaOutput } from "./input.ts";
import { resolveLimits, withOnceMore } from "./limit-options.ts";
import { withChanges } from "./variant.ts";

/** The fields of a task's definition that are needed to build a request. */
export interface RequestedTask extends TaskOptions {
  readonly name: string;
  readonly input?: StandardSchemaV1 | undefined;
  /** A prefix for the keys of its claims, for different tasks that share a name. */
  readonly claimScope?: string;
  /** Set for an `rpcTask`. */
  readonly callsAgent?: true;
  /** Returns the name of the agent that an input goes to, if that is known in advance. */
  readonly agentOf?: (input: never) => string | undefined;
  /** Converts an input to the value that is stored. */
  wrap?(input: unknown, options?: DelayOptions): unknown;
}

/**
 * Creates the request for one call. `known` is the task's definition, or only its name. `given` is
 * the input, `delay` the call's options, and `at` the input's position for messages, such as `[3]`.
 *
 * The function is synchronous unless the schema is asynchronous. So the broker gets calls in order,
 * and gets each input before the caller can mutate it. Before a schema is applied, the input is
 * copied as JSON. The schema then sees what the worker will see, so an input that passes here also
 * passes there.
 *
 * @throws InvalidOptionsError, InvalidInputError, NotJsonError or PayloadTooLargeError.
 */
export function requestOf(
  known: RequestedTask | string,
  given: unknown,
  bytesMax: BytesMax,
  delay: DelayOptions = {},
  at = "",
): EnqueueRequest | Promise<EnqueueRequest> {
  return requestsOf(known, bytesMax, delay)(given, at);
}

/**
 * {@link requestOf} for any number of inputs with the same options, which are checked only once.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed.
 */
export function requestsOf(
  known: RequestedTask | string,
  bytesMax: BytesMax,
  delay: DelayOptions = {},
): (given: unknown, at: string) => EnqueueRequest | Promise<EnqueueRequest> {
  const task: RequestedTask = typeof known === "string" ? { name: known } : known;
  const { name } = task;
  // `withChanges` adds the retry policy and timeout of a task that was derived without a new name.
  const options = resolveDelayOptions(task === known ? task : undefined, withChanges(task, delay));
  if (options.settings.whileDrained && task === known && !task.callsAgent) {
    throw new InvalidOptionsError(
      `whileDrained only applies to an rpcTask, and ${name} is not one. Set it on the task that ` +
        "calls the agent.",
    );
  }
  // Builds the request, given the input to store and the schema's output for it. This runs for
  // every enqueue, so each object is copied only if a field must be added.
  const buildRequest = (input: unknown, parsedInput: unknown): EnqueueRequest => {
    const stored = task.wrap ? task.wrap(input, delay) : input;
    const examined = examineClaim(task, delay, parsedInput);
    const claim = examined?.claim;
    const scope = claim && task.claimScope;
    const scopedClaim = scope ? { ...claim, key: `${scope}/${claim.key}` } : claim;
    const userLimits = resolveLimits(name, task.limit, delay.limit, parsedInput);
    // `unique.again` and `unique.replace` are implemented with one more limit.
    const limits = withOnceMore(name, scopedClaim, userLimits);
    const tagged = withTags(options.settings, tagsOfDefinition(task, parsedInput));
    const limited = limits ? { ...tagged, limits } : tagged;
    const settings = delay.limit === undefined ? limited : { ...limited, limitsGiven: 1 };
    const resolved = settings === options.settings ? options : { ...options, settings };
    const basic = { name, input: stored, options: resolved, claim: scopedClaim };
    const fieldAsKey = examined?.fieldAsKey;
    const withWarning = fieldAsKey ? { ...basic, fieldAsKey } : basic;
    const request = delay.tx === undefined ? withWarning : { ...withWarning, tx: delay.tx };
    const agent = task.agentOf?.(parsedInput as never);
    return agent === undefined ? request : { ...request, agent };
  };
  return (given, at) => {
    // `inputOf` copies an input and checks its size. Inputs for agents are limited to 1 MiB.
    if (task.agentOf) inputOf(given, bytesMax, name, at, "agents");
    if (!task.input) return buildRequest(given, given);
    const what = `input${at} of ${name}`;
    const input = inputOf(given, bytesMax, name, at);
    const validated = (result: StandardSchemaV1.Result<unknown>) =>
      buildRequest(input, schemaOutput(result, what));
    const outcome = task.input["~standard"].validate(input);
    return outcome instanceof Promise ? outcome.then(validated) : validated(outcome);
  };
}
