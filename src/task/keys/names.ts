/**
 * The rules for task ids, for the names of tasks, queues and workers, and for priorities and the
 * labels of agents. Most of these become part of keys in the store, so their characters and lengths
 * are restricted. `isX` tests a value, and `requireX` returns it or throws an error for the user.
 */
import { InvalidOptionsError } from "../../base/errors.ts";
import { requireInteger, requireText, shown } from "../../base/values/options.ts";

/** Longest task id. */
export const ID_LENGTH_MAX = 200;
/** Longest prefix of a generated id, which adds 26 characters. */
export const ID_PREFIX_LENGTH_MAX = 150;
/** Longest queue name. */
export const QUEUE_LENGTH_MAX = 64;
/** Longest task name. */
export const TASK_NAME_LENGTH_MAX = 100;
/** Longest name of a worker. It is stored with each task that the worker runs. */
export const WORKER_NAME_LENGTH_MAX = 64;
/** The queue of tasks without this option. */
export const DEFAULT_QUEUE = "default";
/** Priorities go from 0 to 9; 9 runs first. */
export const PRIORITY_MAX = 9;
/** The priority of tasks without this option. */
export const DEFAULT_PRIORITY = 5;

const ID = /^[A-Za-z0-9][A-Za-z0-9._:@/-]*$/;
/** Names are used as property names in stored JSON, whose readers refuse `__proto__`. */
const NAME = /^(?!__proto__$)[A-Za-z0-9_][A-Za-z0-9_.-]*$/;

/** Whether `id` may be a task's id. */
export function isId(id: unknown): id is string {
  return typeof id === "string" && id.length <= ID_LENGTH_MAX && ID.test(id) && !id.endsWith("/");
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless `id` may be a task's id. */
export function requireId(id: unknown): string {
  if (isId(id)) return id;
  const advice =
    typeof id === "number" ? " Convert the number to a string." : wholeObjectHint("id", id);
  throw new InvalidOptionsError(
    `id must be 1 to ${ID_LENGTH_MAX} characters (ASCII letters, digits and . _ : @ / -), ` +
      `start with a letter or digit and not end with "/"; got ${shown(id)}.${advice}`,
  );
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless `prefix` may begin task ids. */
export function requireIdPrefix(prefix: unknown, option = "idPrefix"): string {
  if (typeof prefix === "string" && prefix.length <= ID_PREFIX_LENGTH_MAX && ID.test(prefix)) {
    return prefix;
  }
  throw new InvalidOptionsError(
    `${option} must be 1 to ${ID_PREFIX_LENGTH_MAX} characters (ASCII letters, digits and ` +
      `. _ : @ / -) and start with a letter or digit; got ${shown(prefix)}.`,
  );
}

/** Whether `queue` may name a queue. */
export function isQueue(queue: unknown): queue is string {
  return isName(queue, QUEUE_LENGTH_MAX);
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless `queue` may name a queue. */
export function requireQueue(queue: unknown, option = "queue"): string {
  return requireName(option, queue, QUEUE_LENGTH_MAX);
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless `name` may name a worker. */
export function requireWorkerName(name: unknown): string {
  return requireName("name", name, WORKER_NAME_LENGTH_MAX);
}

/** Whether `name` may name a kind of task. */
export function isTaskName(name: unknown): name is string {
  return isName(name, TASK_NAME_LENGTH_MAX);
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless `name` may name a kind of task. */
export function requireTaskName(name: unknown, what = "task name"): string {
  return requireName(what, name, TASK_NAME_LENGTH_MAX);
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless it is a whole number from 0 to 9. */
export function requirePriority(priority: unknown): number {
  return requireInteger("priority", priority, 0, PRIORITY_MAX);
}

function isName(name: unknown, lengthMax: number): name is string {
  return typeof name === "string" && name.length <= lengthMax && NAME.test(name);
}

function requireName(what: string, name: unknown, lengthMax: number): string {
  if (isName(name, lengthMax)) return name;
  throw new InvalidOptionsError(
    `${what} must be 1 to ${lengthMax} characters (ASCII letters, digits and _ . -) and start ` +
      `with a letter, digit or _; got ${shown(name)}.${wholeObjectHint("name", name)}`,
  );
}

/** A hint for callers who passed a whole object in place of its id or name. */
function wholeObjectHint(member: "id" | "name", given: unknown): string {
  const isWhole = typeof given === "object" && typeof Object(given)[member] === "string";
  return isWhole ? ` Pass only its ${member}.` : "";
}

const LABELS_MAX = 64;
const LABEL_LENGTH_MAX = 100;

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) naming `option` unless they are valid labels. */
export function requireLabels(option: string, labels: unknown): Readonly<Record<string, string>> {
  if (labels === null || typeof labels !== "object" || Array.isArray(labels)) {
    throw new InvalidOptionsError(
      `${option} must be an object such as { zone: "b" }; got ${shown(labels)}.`,
    );
  }
  const entries = Object.entries(labels);
  if (entries.length > LABELS_MAX) {
    throw new InvalidOptionsError(
      `${option} can have at most ${LABELS_MAX} labels; got ${entries.length}.`,
    );
  }
  for (const [name, value] of entries) {
    requireTaskName(name, `a name in ${option}`);
    requireText(`${option}.${name}`, value, LABEL_LENGTH_MAX);
  }
  return { ...labels };
}

/** The only item of a worker's `queues` if it takes from all of them. No queue has this name. */
export const ALL_QUEUES = "*";

/** Whether a worker with these `queues` takes from a queue. */
export function takesFrom(queues: readonly string[], queue: string): boolean {
  return queues[0] === ALL_QUEUES || queues.includes(queue);
}

/** The agent that a task calls: the one of this name, or any that has all these labels. */
export type AgentChoice = string | { readonly labels: Readonly<Record<string, string>> };
