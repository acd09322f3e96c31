/**
 * Handles `POST api/act`, which the dashboard's buttons send, as in `{ action: "pause", queue:
 * "mail" }`. `actIn` validates the body. `performAct` checks the user's right, translates the
 * action into an entry of `OPERATIONS` (the table behind the HTTP API and the command line), and
 * returns the result in one format for all actions.
 *
 * An unsupported field is refused and never ignored, because it may be the one that was meant to
 * prevent harm, such as `dryRun` or `revision`.
 *
 * compat(api): the route and the actions' names, which are older than the operations', were
 * released.
 */
import { fieldsOf, type OperationInput } from "../../app/operations/operation.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import {
  requireBoolean,
  requireKnownKeys,
  requireOneOf,
  shown,
} from "../../base/values/options.ts";
import type { Act, Acted } from "../../client/contract.ts";
import { requireRight } from "../access.ts";
import { operate, operationNamed, type Requester } from "../operate.ts";
import { acted, actOnTasks, retryGroup, withValues } from "./tasks.ts";

const SKIPS = ["skipWarnings", "skipCautions"];
const ERROR_SEARCH = ["text", "since", "until"];

/**
 * For each action: the name of its operation, then the fields that it supports. Except in the
 * actions on existing tasks, the first field names the target, such as the queue.
 */
const ACTIONS: Readonly<Record<Act["action"], readonly [string, ...string[]]>> = {
  cancel: ["tasks.cancel", "reason"],
  retry: ["tasks.retry", "change", ...SKIPS],
  remove: ["tasks.remove"],
  run: ["tasks.edit"],
  edit: ["tasks.edit", "change"],
  retryGroup: ["tasks.retry", "group", "dryRun", "cursor", ...SKIPS, ...ERROR_SEARCH],
  enqueue: ["tasks.enqueue", ...Object.keys(fieldsOf(operationNamed("tasks.enqueue")))],
  pause: ["queues.pause", "queue", "reason", "revision"],
  resume: ["queues.resume", "queue", "revision"],
  purge: ["queues.purge", "queue"],
  configure: ["queues.set", "queue", "settings", "revision"],
  setLimit: ["limits.set", "limit", "key", "number", "revision"],
  pauseLimit: ["limits.pause", "limit", "key", "for", "reason", "revision"],
  resumeLimit: ["limits.resume", "limit", "key", "revision"],
  drainAgent: ["agents.drain", "agent", "reason"],
  resumeAgent: ["agents.resume", "agent"],
  dismiss: ["findings.dismiss", "task"],
  trigger: ["schedules.trigger", "schedule"],
  pauseSchedule: ["schedules.pause", "schedule", "reason", "revision"],
  resumeSchedule: ["schedules.resume", "schedule", "revision"],
  removeSchedule: ["schedules.remove", "schedule"],
};
/** The actions that select tasks, either by a list (`tasks`) or by a `filter`. */
const TASK_ACTIONS: readonly Act["action"][] = ["cancel", "retry", "remove", "run", "edit"];
/** The additional fields that each way of selecting tasks supports. */
const SELECTORS = { tasks: ["tasks"], filter: ["filter", "dryRun", "cursor"] } as const;

/**
 * Validates the body of a request, and returns it as an action.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) unless the action supports every field.
 */
export function actIn(body: unknown): Act {
  const given: OperationInput = Object(body);
  const action = requireOneOf("action", given.action, Object.keys(ACTIONS) as Act["action"][]);
  const selector = TASK_ACTIONS.includes(action) ? selectorOf(action, given) : undefined;
  const supported = [...(selector ? SELECTORS[selector] : []), ...ACTIONS[action].slice(1)];
  for (const [name, value] of Object.entries(given)) {
    if (name === "action" || value === null || supported.includes(name)) continue;
    throw new InvalidOptionsError(
      `${action}${selector ? ` with ${selector}` : ""} does not support ${shown(name)}, so ` +
        `nothing was done. It supports: ${supported.join(", ")}.`,
    );
  }
  if (supported.includes("dryRun") && "dryRun" in given) requireBoolean("dryRun", given.dryRun);
  for (const name of SKIPS) requireBoolean(name, given[name] ?? false);
  return given as Act;
}

function selectorOf(action: string, given: object): keyof typeof SELECTORS {
  if ("tasks" in given) return "tasks";
  if ("filter" in given) return "filter";
  throw new InvalidOptionsError(`${action} needs tasks or filter; got neither.`);
}

/** Performs an action. */
export async function performAct(requester: Requester, act: Act): Promise<Acted> {
  const [name, subject = ""] = ACTIONS[act.action];
  const operation = operationNamed(name);
  requireRight(requester.visitor, operation.right);
  if (act.action === "retryGroup") return retryGroup(requester, act);
  if (TASK_ACTIONS.includes(act.action)) return actOnTasks(requester, name, act as never);
  // Build the operation's input: the target becomes its first argument, `revision` becomes
  // `ifRevision`, and the members of `settings` or `number` become top-level options.
  const { action, [subject]: target, settings, number, revision, ...rest } = withValues(act);
  const [arg = ""] = Object.keys(operation.args ?? {});
  // The purge operation requires the queue's name a second time, as a confirmation.
  const confirm = action === "purge" ? target : undefined;
  const renamedFields = { ...rest, [arg]: target, ifRevision: revision, confirm };
  const nested = ACTIONS[act.action].find((each) => each === "settings" || each === "number");
  const options = Object.entries(operation.options ?? {});
  const settable = options.filter(([, { nullable }]) => nullable).map(([option]) => option);
  if (nested) requireKnownKeys(nested, (settings ?? number) as object, settable);
  const input = { ...Object(settings ?? number), ...withValues(renamedFields) };
  try {
    type Receipt = { id?: string; changed?: boolean };
    const { id, changed } = await operate<Receipt>(requester, name, input);
    // `acted` builds the response from the ids of what has changed.
    if ((action === "resumeAgent" || action === "dismiss") && !changed) return acted([]);
    return acted([id ?? [target, rest.key].filter(Boolean).join(" for ")]);
  } catch (error) {
    if (action === "removeSchedule" && Object(error).code === "SCHEDULE_NOT_FOUND")
      return acted([]);
    throw error;
  }
}
