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

/** The fields of a task that a request needs; `RegisteredTask` explains them. */
export interface RequestedTask extends TaskOptions {
  readonly name: string;
  readonly input?: StandardSchemaV1 | undefined;
  readonly claimScope?: string;
  readonly callsAgent?: true;
  readonly agentOf?: (input: never) => string | undefined;
  wrap?(input: unknown, options?: DelayOptions): unknown;
}

/**
 * Creates the request for one call of a task, or of a name without a definition.
 *
 * This is synchronous if the schema is, or without one. So the broker gets calls in order, and each
 * input before the caller can mutate it. For a schema, the input is first copied as JSON. The
 * schema then sees what the worker will see: an input that passes here passes there.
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
  const options = resolveDelayOptions(task === known ? task : undefined, withChanges(task, delay));
  if (options.settings.whileDrained && task === known && !task.callsAgent) {
    throw new InvalidOptionsError(
      `whileDrained only applies to an rpcTask, and ${name} is not one. Set it on the task that ` +
        "calls the agent.",
    );
  }
  // Each step copies only if it adds a field.
  const requested = (input: unknown, checked: unknown): EnqueueRequest => {
    const stored = task.wrap ? task.wrap(input, delay) : input;
    const examined = examineClaim(task, delay, checked);
    const claim = examined?.claim;
    const scope = claim && task.claimScope;
    const scoped = scope ? { ...claim, key: `${scope}/${claim.key}` } : claim;
    const own = resolveLimits(name, task.limit, delay.limit, checked);
    const limits = withOnceMore(name, scoped, own);
    const tagged = withTags(options.settings, tagsOfDefinition(task, checked));
    const limited = limits ? { ...tagged, limits } : tagged;
    const settings = delay.limit === undefined ? limited : { ...limited, limitsGiven: 1 };
    const resolved = settings === options.settings ? options : { ...options, settings };
    const plain = { name, input: stored, options: resolved, claim: scoped };
    const fieldAsKey = examined?.fieldAsKey;
    const alone = fieldAsKey ? { ...plain, fieldAsKey } : plain;
    const request = delay.tx === undefined ? alone : { ...alone, tx: delay.tx };
    const agent = task.agentOf?.(checked as never);
    return agent === undefined ? request : { ...request, agent };
  };
  return (given, at) => {
    if (task.agentOf) inputOf(given, bytesMax, name, at, "agents");
    if (!task.input) return requested(given, given);
    const what = `input${at} of ${name}`;
    const input = inputOf(given, bytesMax, name, at);
    const validated = (result: StandardSchemaV1.Result<unknown>) =>
      requested(input, schemaOutput(result, what));
    const outcome = task.input["~standard"].validate(input);
    return outcome instanceof Promise ? outcome.then(validated) : validated(outcome);
  };
}
