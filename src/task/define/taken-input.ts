/**
 * Prepares the inputs of child tasks when a workflow calls `ctx.run` or `ctx.map`. To *take* an
 * input means to copy it as JSON at the time of the call, so that later mutations have no effect,
 * and to compute what depends on it: limits, tags and the agent.
 *
 * The parameter `at` is the input's position for error messages, such as `[3]`.
 */

import { copyJson } from "../../base/values/json.ts";
import type { BytesMax } from "../../base/values/payload.ts";
import { passedInputOf } from "../read/task-payloads.ts";
import type { LimitRecord } from "../records/limit-record.ts";
import { type Tagged, tagsFollowInput, tagsOfDefinition } from "../tags.ts";
import { inputSchemaOf } from "./collecting.ts";
import { parseWith } from "./input.ts";
import { AGENT_OF, WRAP } from "./internal-members.ts";
import { limitsFollowInput, resolveLimits } from "./limit-options.ts";
import type { RegisteredTask } from "./task.ts";

/** An input and what was computed from it: all that differs between the tasks of one `ctx.map`. */
export interface TakenInput {
  /** The input as it is stored. */
  readonly input?: unknown;
  /** The task's limits, if they depend on the input. */
  readonly limits?: readonly LimitRecord[];
  /** The tags that the task's definition gives it, if they depend on the input. */
  readonly tagged?: Tagged | undefined;
  /** For an `rpcTask`: the agent that it will call, if that is known. */
  readonly agent?: string;
  /** For a chunk: the indexes of inputs that are `undefined`, which JSON stores as `null`. */
  readonly absent?: readonly number[];
  /** 1: the input is a list of items. */
  readonly collected?: number | undefined;
}

/**
 * Takes one input. Without a schema it returns the result at once. With a schema, which may be
 * asynchronous, it copies the input now and returns a function that validates the copy.
 *
 * @throws InvalidOptionsError, NotJsonError or PayloadTooLargeError; the function throws
 *   InvalidInputError, too.
 */
export function takeInput(
  task: RegisteredTask,
  given: unknown,
  bytesMax: BytesMax,
  at = "",
): TakenInput | (() => Promise<TakenInput>) {
  const { name, input: schema, limit } = task;
  // Inputs for agents are limited to 1 MiB, even if the app allows larger payloads.
  const sizeRule = task[AGENT_OF] && "agents";
  const build = (value: unknown, parsedInput: unknown): TakenInput => {
    const input = passedInputOf(
      task[WRAP] ? task[WRAP](value) : value,
      bytesMax,
      name,
      at,
      sizeRule,
    );
    const agent = task[AGENT_OF]?.(parsedInput as never);
    const withTags = tagsFollowInput(task.tags)
      ? { input, tagged: tagsOfDefinition(task, parsedInput) }
      : { input };
    const withAgent = agent === undefined ? withTags : { ...withTags, agent };
    if (!limitsFollowInput(limit)) return withAgent;
    const limits = resolveLimits(name, limit, undefined, parsedInput);
    return { ...withAgent, ...(limits && { limits }) };
  };
  if (!schema) return build(given, given);
  const copy = passedInputOf(given, bytesMax, name, at, sizeRule);
  return async () => build(copy, await parseWith(schema, `input${at} of ${name}`, copy));
}

/** Takes the list with which a `collected` task starts over. It keeps its limits and tags. */
export function takeList(
  task: RegisteredTask,
  given: unknown,
  bytesMax: BytesMax,
): () => Promise<TakenInput> {
  const input = passedInputOf(given, bytesMax, task.name);
  return async () => {
    await parseWith(inputSchemaOf(task, {}), `input of ${task.name}`, copyJson(input));
    return { input, collected: 1 };
  };
}

/**
 * Takes the inputs of a chunk, a task with several inputs. They are validated later, each just
 * before it is handled.
 */
export function takeChunk(
  task: RegisteredTask,
  given: readonly unknown[],
  bytesMax: BytesMax,
  at = "",
): TakenInput {
  const inputs = task[WRAP] ? given.map((one) => task[WRAP]?.(one)) : given;
  const input = passedInputOf(inputs, bytesMax, task.name, at, "chunks");
  if (!inputs.includes(undefined)) return { input };
  return { input, absent: [...inputs.keys()].filter((index) => inputs[index] === undefined) };
}
