/** The groups of fields that several operations share. */

import { type OptionFor, optionsFor, optionsWhere } from "../../task/define/enqueue-options.ts";
import { FAIL_REASONS } from "../../task/records/entry-records.ts";
import { FINAL_STATES, TASK_STATES } from "../../task/records/state.ts";
import {
  eachWith,
  type Field,
  field,
  type InputFields,
  onlyFields,
  payloadField,
  textField,
} from "./field.ts";
import { WATCH_FILTER } from "./method-operations.ts";
import type { Operation } from "./operation.ts";

/** For reads that can show the past. */
export const PAST: InputFields = {
  at: field("moment", "show a past state: an age such as 5m, a date, or a revision"),
};

/** For lists. */
export const PAGING: InputFields = {
  limit: field("integer", "page size, 1 to 1000 (default: 100)"),
  cursor: textField("cursor", "cursor from the previous page"),
  ...PAST,
};

/** For changes that must apply only if nothing has changed since the caller's last read. */
export const IF_REVISION: InputFields = {
  ifRevision: field("integer", "only if unchanged since this revision"),
};

/** For changes that are recorded with their author. */
export const NOTED: InputFields = {
  reason: textField("text", "the reason to record"),
  by: textField("text", "the name to record as the author"),
};

/** For changes of many tasks. */
export const BULK: InputFields = {
  dryRun: field("boolean", "list the matching tasks without changing them"),
  limit: field("integer", "maximum number of tasks (default: all, and over HTTP 1000)"),
  cursor: textField("cursor", "continue from the cursor of an earlier run"),
};

/**
 * For filters by node. They need the right to see payloads, because a task's node is computed from
 * its input.
 */
const NODE_NAMES = { list: true, right: "payloads" } as const;

/** The filters that all selections of tasks share. */
const COMMON_FILTER: InputFields = {
  ...WATCH_FILTER,
  queue: textField("queue", "only tasks in this queue", { list: true }),
  name: textField("task", "only tasks with this name", { list: true }),
  node: textField("name", "only tasks that wait for this node, run on it or ran on it", NODE_NAMES),
  agent: textField("name", "like node, but only a task's last attempt counts", NODE_NAMES),
  error: textField("name", "only tasks whose last error, or its step's, has this name or code"),
};

/** Selects tasks in any state. */
export const TASK_FILTER: InputFields = {
  ...COMMON_FILTER,
  state: textField("state", "only tasks in this state", { list: true, choices: TASK_STATES }),
  since: field(
    "age",
    "only tasks created or changed since this time, such as 10m or 2030-01-31T09:00Z",
  ),
  until: field("age", "only tasks created up to this time, such as 7d"),
};

/** Selects failed tasks. */
export const FAILED_FILTER: InputFields = {
  ...COMMON_FILTER,
  reason: textField("reason", "only tasks that failed for this reason", { choices: FAIL_REASONS }),
  since: field("age", "only tasks that failed since this time, such as 10m or 2030-01-31T09:00Z"),
  until: field("age", "only tasks that failed up to this time"),
};

/** Selects tasks that can be retried. */
export const ENDED_FILTER: InputFields = {
  ...FAILED_FILTER,
  state: textField("state", "select this final state (default: failed)", {
    list: true,
    choices: FINAL_STATES,
  }),
};

/** A filter as a change of many tasks takes it: each field that is given needs a value. */
export function changeFilter(filter: InputFields): InputFields {
  return {
    ...eachWith(filter, { scope: true }),
    ...eachWith(onlyFields(filter, ["prefix"]), { scope: true, mayBeEmpty: true }),
  };
}

const WHEN = {
  in: field("duration", "run after this delay; 0 means now"),
  at: field("time", "run at this time, such as 2030-01-31T09:00:00Z"),
};

/** What can be changed of a task. */
export const CHANGE: InputFields = eachWith(
  {
    input: payloadField("new input"),
    queue: textField("name", "move to this queue"),
    priority: field("integer", "new priority, 0 to 9; 9 runs first"),
    ...WHEN,
  } satisfies Record<OptionFor<"change"> | "input", Field>,
  { right: "edit" },
);

/** The options of `delay`. */
export const DELAY_FIELDS: Readonly<Record<OptionFor<"remote">, Field>> = {
  id: textField("id", "task id; if it already exists, no task is created (default: generated)"),
  idPrefix: textField("prefix", "prefix of the generated id"),
  ...WHEN,
  queue: textField("name", 'queue name (default: "default")'),
  priority: field("integer", "priority, 0 to 9; 9 runs first (default: 5)"),
  when: textField(
    "when",
    "idle runs it only on a host with spare capacity, after other tasks (default: always)",
    { choices: ["always", "idle"] },
  ),
  preempt: field("boolean", "stop and requeue an idle task when its host gets busy"),
  atMostOnce: field("boolean", "once the task has started, only a manual retry runs it again"),
  whileDrained: field("boolean", "run the task even if its node is drained"),
  totalTimeout: field("duration", "time limit for the whole task, including waiting and retries"),
  warnAfter: field("duration", "report the task as a finding if it has not ended within this time"),
  expiresIn: field("duration", "expire the task if it has not started within this time"),
  expiresAt: field("time", "expire the task if it has not started by this time"),
  tags: field("texts", "tags to add to those of the definition", { label: "tag" }),
  headers: field("json", "an object of short texts that the handler reads from ctx.headers"),
  timeout: field("json", "time limit per attempt: a duration, or { soft, hard }"),
  retry: field("json", "{ attempts, backoff, delay, max, jitter, noRetry }"),
  retention: field("json", "how long it is kept: a duration, or { succeeded, failed }"),
  unique: field(
    "json",
    'deduplication: a key, or { key, again, replace: "always" or true }; false means none',
  ),
  throttle: field("json", "{ key, per }: at most one task per period"),
  debounce: field("json", "{ key, wait, maxWait, payload }: one task after the last call"),
  limit: field("json", "replaces the limits of the definition; false means none"),
  allowPlain: field("boolean", "store the input in plain text, although the workers encrypt"),
};

/** Whether an operation creates tasks with limits that its caller chooses. */
export function takesLimits({ options }: Operation): boolean {
  return options?.limit === DELAY_FIELDS.limit;
}

/** The options of a task that is enqueued once, or by a schedule. */
export function taskFields(call: "remote" | "schedule"): InputFields {
  return onlyFields(DELAY_FIELDS, optionsFor(call));
}

/**
 * The names of the task options that have a flag on the command line. Those in `once` have it only
 * in `etask enqueue`, and those in `both` also in `etask schedules create`.
 */
export const FLAGGED_OPTIONS: Readonly<Record<"once" | "both", readonly string[]>> = {
  once: optionsWhere(({ given }) => given.cli && !given.schedule),
  both: optionsWhere(({ given }) => given.cli && given.schedule),
};

/** When a schedule runs. */
export const TIMING: InputFields = {
  cron: textField(
    "expression",
    "cron expression: 5 fields, 6 with seconds first, or an alias like @daily",
  ),
  every: field("duration", "run at this interval, at least 1s"),
  at: field("time", "run once at this time, such as 2030-01-31T09:00:00Z"),
  timeZone: textField(
    "zone",
    "time zone of the cron expression, such as Europe/Berlin (default: UTC)",
  ),
  dst: field("json", "what to do when daylight saving begins or ends", {
    fields: {
      missing: textField(
        "policy",
        "how to handle times skipped by daylight saving (default: shift)",
        { choices: ["shift", "skip"] },
      ),
      repeated: textField(
        "policy",
        "how to handle times repeated by daylight saving (default: first)",
        { choices: ["first", "both"] },
      ),
    },
  }),
  start: field("time", "no runs before this time"),
  end: field("time", "no runs after this time"),
};

/**
 * Removes "(default: …)" from the help texts. This is for an edit, where an omitted field stays as
 * it is.
 */
export function withoutDefaults<Fields extends InputFields>(fields: Fields): Fields {
  const entries = Object.entries(fields).map(([name, each]) => {
    const help = each.help.replace(/ \(default: .*\)$/, "");
    return [name, { ...each, help, ...(each.fields && { fields: withoutDefaults(each.fields) }) }];
  });
  return Object.fromEntries(entries);
}
