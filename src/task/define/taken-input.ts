/** Copies and checks the inputs of child tasks, when a workflow calls `ctx.run` or `ctx.map`. */
import type { BytesMax } from "../../base/values/payload.ts";
import { inputOf } from "../read/task-payloads.ts";
import type { LimitRecord } from "../records/limit-record.ts";
import { type Tagged, tagsFollowInput, tagsOfDefinition } from "../tags.ts";
import { parseWith } from "./input.ts";
import { limitsFollowInput, resolveLimits } from "./limit-options.ts";
import type { RegisteredTask } from "./task.ts";

/** The fields that differ between the tasks of one `ctx.map`. */
export interface TakenInput {
  /** The input as it is stored. */
  readonly input?: unknown;
  /** Its limits, if they depend on the input. */
  readonly limits?: readonly LimitRecord[];
  /** The tags of its definition, if they depend on the input. */
  readonly tagged?: Tagged | undefined;
  /** The agent that it will call, if that is known. */
  readonly agent?: string;
  /** For a chunk: the indexes of inputs that are `undefined`, which JSON stores as `null`. */
  readonly absent?: readonly number[];
}

/**
 * Takes an input as it is at the call, like `delay`. With a schema it copies the input now, and
 * returns a function that validates the copy.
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
  const bounded = task.agentOf && "agents";
  const taken = (value: unknown, checked: unknown): TakenInput => {
    const input = inputOf(task.wrap ? task.wrap(value) : value, bytesMax, name, at, bounded);
    const agent = task.agentOf?.(checked as never);
    const own = tagsFollowInput(task.tags)
      ? { input, tagged: tagsOfDefinition(task, checked) }
      : { input };
    const routed = agent === undefined ? own : { ...own, agent };
    if (!limitsFollowInput(limit)) return routed;
    const limits = resolveLimits(name, limit, undefined, checked);
    return { ...routed, ...(limits && { limits }) };
  };
  if (!schema) return taken(given, given);
  const copy = inputOf(given, bytesMax, name, at, bounded);
  return async () => taken(copy, await parseWith(schema, `input${at} of ${name}`, copy));
}

/** Takes several inputs for one task, which validates each just before it handles it. */
export function takeChunk(
  task: RegisteredTask,
  given: readonly unknown[],
  bytesMax: BytesMax,
  at = "",
): TakenInput {
  const inputs = task.wrap ? given.map((one) => task.wrap?.(one)) : given;
  const input = inputOf(inputs, bytesMax, task.name, at, "chunks");
  if (!inputs.includes(undefined)) return { input };
  return { input, absent: [...inputs.keys()].filter((index) => inputs[index] === undefined) };
}
