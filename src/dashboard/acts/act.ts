/**
 * Handles `POST api/act`, which the dashboard's buttons send. Each action is translated into an
 * operation of the HTTP API. For example, `{ action: "pause", queue: "mail", revision: 7 }` runs
 * `queues.pause` with the queue's name as its argument and `ifRevision: 7`. All actions share one
 * format of response.
 *
 * An unsupported field is refused and never ignored, because it may be the one that was meant to
 * prevent harm, such as `dryRun` or `revision`.
 *
 * The route and its actions are public: `docs/dashboard-api.md` lists them.
 */
import type { Operation, OperationInput } from "../../app/operations/operation.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import {
  requireBoolean,
  requireInteger,
  requireKnownKeys,
  requireOneOf,
  shown,
} from "../../base/values/options.ts";
import type { Act, Acted } from "../../client/contract.ts";
import { currentRevision } from "../../task/read/current-revision.ts";
import { requireRight } from "../access.ts";
import { operationNamed, type Requester, runOperation } from "../operate.ts";
import { actOnTasks, responseFor, retryGroup, withoutEmptyFields } from "./tasks.ts";

const SKIPS = ["skipWarnings", "skipCautions"];
const RETRY_FIELDS = ["dryRun", ...SKIPS, "accept"];
const GROUP_FIELDS = [...RETRY_FIELDS, "cursor", "asOf", "text", "since", "until", "message"];
const ACCEPTED_MAX = 100;
const ENQUEUE_FIELDS = Object.keys(operationNamed("tasks.enqueue").options ?? {});
const ULID = /^[0-7][\dA-HJKMNP-TV-Z]{25}$/;

type Receipt = {
  id?: string;
  changed?: boolean;
  enqueued?: string;
  removed?: number;
  hasDeadlines?: boolean;
};

interface ActionRule {
  /** The name of its operation. */
  readonly runs: string;
  /** The field that names what it acts on, unless it selects tasks. */
  readonly target?: string;
  /** The other fields that it supports. */
  readonly fields?: readonly string[];
}

const ACTIONS: Readonly<Record<Act["action"], ActionRule>> = {
  cancel: { runs: "tasks.cancel", fields: ["reason"] },
  retry: { runs: "tasks.retry", fields: ["change", "force", ...RETRY_FIELDS] },
  remove: { runs: "tasks.remove" },
  run: { runs: "tasks.edit" },
  edit: { runs: "tasks.edit", fields: ["change"] },
  retryGroup: { runs: "tasks.retry", target: "group", fields: GROUP_FIELDS },
  enqueue: { runs: "tasks.enqueue", target: "name", fields: [...ENQUEUE_FIELDS, "requestId"] },
  pause: { runs: "queues.pause", target: "queue", fields: ["reason", "revision"] },
  resume: { runs: "queues.resume", target: "queue", fields: ["revision"] },
  purge: { runs: "queues.purge", target: "queue", fields: ["asOf"] },
  configure: { runs: "queues.set", target: "queue", fields: ["settings", "revision"] },
  pauseType: { runs: "types.pause", target: "name", fields: ["reason"] },
  resumeType: { runs: "types.resume", target: "name" },
  setLimit: { runs: "limits.set", target: "limit", fields: ["key", "number", "revision"] },
  pauseLimit: {
    runs: "limits.pause",
    target: "limit",
    fields: ["key", "for", "reason", "revision"],
  },
  resumeLimit: { runs: "limits.resume", target: "limit", fields: ["key", "revision"] },
  drainAgent: { runs: "agents.drain", target: "agent", fields: ["reason"] },
  resumeAgent: { runs: "agents.resume", target: "agent" },
  dismiss: { runs: "findings.dismiss", target: "task" },
  trigger: { runs: "schedules.trigger", target: "schedule", fields: ["requestId"] },
  pauseSchedule: { runs: "schedules.pause", target: "schedule", fields: ["reason", "revision"] },
  resumeSchedule: { runs: "schedules.resume", target: "schedule", fields: ["revision"] },
  removeSchedule: { runs: "schedules.remove", target: "schedule" },
};
/** The additional fields of an action that selects tasks, either by a list or by a filter. */
const SELECTORS = { tasks: ["tasks"], filter: ["filter", "dryRun", "cursor", "asOf"] } as const;

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless the action supports every field. */
export function parseAct(body: unknown): Act {
  const fields: OperationInput = Object(body);
  const action = requireOneOf("action", fields.action, Object.keys(ACTIONS) as Act["action"][]);
  const { target, fields: others = [] } = ACTIONS[action];
  const selector = target ? undefined : selectorOf(action, fields);
  const supported = [...new Set([selector ? SELECTORS[selector] : (target ?? []), others].flat())];
  for (const [name, value] of Object.entries(fields)) {
    if (name === "action" || value === null || supported.includes(name)) continue;
    throw new InvalidOptionsError(
      `${action}${selector ? ` with ${selector}` : ""} does not support ${shown(name)}, so ` +
        `nothing was done. It supports: ${supported.join(", ")}.`,
    );
  }
  if (supported.includes("dryRun") && "dryRun" in fields) requireBoolean("dryRun", fields.dryRun);
  for (const name of ["force", ...SKIPS]) requireBoolean(name, fields[name] ?? false);
  requireInteger("asOf", fields.asOf ?? 0, 0, Number.MAX_SAFE_INTEGER);
  requireAccepted(fields.accept ?? []);
  checkRequestId(fields);
  return fields as Act;
}

function checkRequestId({ requestId, id }: OperationInput): void {
  if (requestId === undefined || requestId === null) return;
  if (typeof requestId !== "string" || !ULID.test(requestId)) {
    throw new InvalidOptionsError(`requestId must be a ULID; got ${shown(requestId)}.`);
  }
  if (id) throw new InvalidOptionsError("Set either id or requestId, not both.");
}

function requireAccepted(keys: unknown): void {
  const isList = Array.isArray(keys) && keys.length <= ACCEPTED_MAX;
  if (isList && keys.every((key) => typeof key === "string")) return;
  throw new InvalidOptionsError(
    `accept must be a list of at most ${ACCEPTED_MAX} keys of warnings, from skippedFor of a ` +
      `dry run; got ${shown(keys)}.`,
  );
}

function selectorOf(action: string, fields: object): keyof typeof SELECTORS {
  if ("tasks" in fields) return "tasks";
  if ("filter" in fields) return "filter";
  throw new InvalidOptionsError(`${action} needs tasks or filter; got neither.`);
}

/** Checks the user's right, and performs an action. */
export async function performAct(asker: Requester, act: Act): Promise<Acted> {
  const asOf = ("asOf" in act ? act.asOf : undefined) ?? undefined;
  const accepted = ("accept" in act ? act.accept : undefined) ?? undefined;
  const requester = { ...asker, asOf, accepted };
  const { action } = act;
  const { runs: name, target } = ACTIONS[action];
  const operation = operationNamed(name);
  requireRight(requester.visitor, operation.right);
  await requireReached(requester);
  if (action === "retryGroup") return retryGroup(requester, act);
  if (!target) return actOnTasks(requester, name, act as never);
  const { requestId: _, ...fields } = withoutEmptyFields(act);
  const requestId = "requestId" in act ? act.requestId : undefined;
  const input = inputFor(operation, fields, target);
  try {
    const { id, changed, enqueued, removed, hasDeadlines } = await runOperation<Receipt>(
      { ...requester, requestId },
      name,
      input,
    );
    if (act.action === "purge") return responseFor([act.queue], { removed });
    if (act.action === "pauseType") return responseFor([act.name], { hasDeadlines });
    const wasNeedless = (action === "resumeAgent" || action === "dismiss") && !changed;
    if (wasNeedless) return responseFor([]);
    // A repeated request gets the answer of the first one.
    if (requestId && id?.endsWith(requestId)) return responseFor([id]);
    if (id && enqueued === "joined") return responseFor([id], { done: 0, enqueued });
    if (id && enqueued === "replaced") return responseFor([id], { enqueued });
    // A new task is named by its id, and a limit with a key as in "emails for tenant-7".
    return responseFor([id ?? [fields[target], fields.key].filter(Boolean).join(" for ")]);
  } catch (error) {
    const wasNeedless = action === "removeSchedule" && Object(error).code === "SCHEDULE_NOT_FOUND";
    if (wasNeedless) return responseFor([]);
    throw error;
  }
}

/** Refuses an `asOf` in the store's future, such as a time: it would leave out no task. */
async function requireReached({ app, asOf }: Requester): Promise<void> {
  if (asOf === undefined) return;
  const revision = await currentRevision(app.checkedStore);
  if (asOf <= revision) return;
  throw new InvalidOptionsError(
    `asOf must be the revision of an answer, at most ${revision}; got ${asOf}. Nothing was changed.`,
  );
}

/** Translates the fields of an action into the input of its operation. */
function inputFor({ args = {}, options = {} }: Operation, fields: OperationInput, target: string) {
  const { action, [target]: targetName, settings, number, revision, asOf: _, ...rest } = fields;
  // The members of `settings` or `number` become options. Only the operation's settings may be
  // among them, which are the options that `null` resets.
  const settingNames = Object.keys(options).filter((name) => options[name]?.nullable);
  if (action === "configure") requireKnownKeys("settings", settings as object, settingNames);
  if (action === "setLimit") requireKnownKeys("number", number as object, settingNames);
  const [firstArg = ""] = Object.keys(args);
  // A purge requires the queue's name a second time, as a confirmation.
  const confirm = action === "purge" ? targetName : undefined;
  const renamed = { ...rest, [firstArg]: targetName, ifRevision: revision, confirm };
  return { ...Object(settings ?? number), ...withoutEmptyFields(renamed) };
}
