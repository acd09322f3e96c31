/**
 * Computes the new definition for `schedules.edit`. The changed options are validated and converted
 * like those of a new schedule, and the resulting fields are copied over the stored definition. All
 * other fields stay as stored, so a process without the task's code loses none of the defaults that
 * came from that code.
 *
 * A definition has `byName` if it was made without the task's code. That field lists the task
 * options which the caller has set.
 */

import { InvalidOptionsError } from "../base/errors.ts";
import { CANVAS } from "../base/values/canvas-names.ts";
import { digestOf } from "../base/values/digest.ts";
import { isEnvelope } from "../base/values/envelope.ts";
import { givenIn, requireKnownKeys } from "../base/values/options.ts";
import { DecodeFailedError } from "../task/codec/codec.ts";
import { OPTION_TABLE } from "../task/define/enqueue-options.ts";
import { changedRetry } from "../task/define/retry-policy.ts";
import type { RegisteredTask } from "../task/define/task.ts";
import { requireExpiryAfterJitter, resolveSchedule, TIMING_OPTIONS } from "./resolve-schedule.ts";
import type { ScheduleEdit, ScheduleOptions } from "./schedule-options.ts";
import { claimOfRuns, type DefinitionRecord } from "./schedule-record.ts";
import type { TimingRecord } from "./timing.ts";

/** The stored field of each option of the schedule's tasks that an edit can change. */
const TASK_FIELDS = {
  queue: OPTION_TABLE.queue.stored,
  priority: OPTION_TABLE.priority.stored,
  totalTimeout: OPTION_TABLE.totalTimeout.stored,
  warnAfter: OPTION_TABLE.warnAfter.stored,
  timeout: OPTION_TABLE.timeout.stored,
  retry: OPTION_TABLE.retry.stored,
  retention: OPTION_TABLE.retention.stored,
  expiresIn: "expiresInMs",
} as const;

/** Maps every editable option, apart from those of the timing, to its stored field. */
const FIELDS = {
  ...TASK_FIELDS,
  input: "input",
  jitter: "jitterMs",
  overlap: "overlap",
  catchUp: "catchUp",
} as const;

/** The options of a schedule's tasks that an edit can change. */
export const EDITED_TASK_OPTIONS: readonly string[] = Object.keys(TASK_FIELDS);

/**
 * Returns the options to change, without `ifRevision` and undefined values.
 *
 * @throws InvalidOptionsError for an unknown option, or if there is nothing to change.
 */
export function namedChanges(options: ScheduleEdit): ScheduleEdit {
  requireKnownKeys("edit", options, [...TIMING_OPTIONS, ...Object.keys(FIELDS), "ifRevision"]);
  const changed = Object.entries(options).filter(
    ([name, value]) => name !== "ifRevision" && value !== undefined,
  );
  if (changed.length > 0) return Object.fromEntries(changed);
  throw new InvalidOptionsError("edit needs at least one field to change, such as cron or input.");
}

/**
 * Returns the definition after an edit. `task` is the schedule's task, if this process has its
 * code.
 *
 * @throws what `resolveSchedule` throws for the changed fields.
 */
export async function editedDefinition(
  stored: DefinitionRecord,
  changes: ScheduleEdit,
  task: RegisteredTask | undefined,
): Promise<DefinitionRecord> {
  const changed = Object.entries(FIELDS).filter(([option]) => option in changes);
  // A canvas is a composition of several tasks, so it has no single input or task options to edit.
  const [taskOptionName] =
    changed.find(([option]) => option === "input" || option in TASK_FIELDS) ?? [];
  if (stored.task === CANVAS && taskOptionName)
    throw needsReplace(taskOptionName, "it runs a canvas");
  if ("input" in changes) requireDecoded(stored);
  const { start, end, ...others } = { ...changes, ...timingAfter(stored.rhythm, changes) };
  const options = {
    ...others,
    // `null` removes a bound.
    start: start ?? undefined,
    end: end ?? undefined,
    ...(changes.retry && { retry: retryAfter(stored, changes.retry) }),
    task: stored.task,
  } as ScheduleOptions<never>;
  // Resolve without the task's code, so that only the changed options are checked, and `byName`
  // lists exactly the task options that this edit sets.
  const resolved = await resolveSchedule(options, () => undefined);
  if ("input" in changes) await requireSameKeys(stored, options, task);
  const byName = stored.byName && [...new Set([...stored.byName, ...(resolved.byName ?? [])])];
  const fields = Object.entries({
    ...stored,
    ...Object.fromEntries(changed.map(([, field]) => [field, resolved[field]])),
    ...("overlap" in changes && { skipGiven: resolved.skipGiven }),
    rhythm: resolved.rhythm,
    byName,
  });
  const edited = Object.fromEntries(fields.filter(([, value]) => value !== undefined));
  const definition = edited as unknown as DefinitionRecord;
  requireExpiryAfterJitter(definition.expiresInMs, definition.jitterMs);
  return definition;
}

/** Keeps a process without the key from replacing an encrypted input with a plain one. */
function requireDecoded({ input }: DefinitionRecord): void {
  if (!isEnvelope(input)) return;
  throw new DecodeFailedError(
    "The schedule's input is encrypted, and this process cannot decode it, so it cannot change " +
      "it. Use the app's codec with all its keys; give a command --app. Nothing was changed.",
  );
}

/**
 * Merges the stored timing with the changes, as options. Between `cron` and `every`, `start` and
 * `end` stay. `timeZone` and `dst` stay only from `cron` to `cron`. To or from `at`, nothing stays.
 */
function timingAfter(stored: TimingRecord, changes: ScheduleEdit): ScheduleEdit {
  const setsKind = "cron" in changes || "every" in changes || "at" in changes;
  if ("at" in changes) return changes;
  if ("at" in stored) return setsKind ? changes : { at: new Date(stored.at), ...changes };
  const bounds = {
    ...(stored.startAt !== undefined && { start: new Date(stored.startAt) }),
    ...(stored.endAt !== undefined && { end: new Date(stored.endAt) }),
  };
  if ("everyMs" in stored) {
    return { ...(!setsKind && { every: stored.everyMs }), ...bounds, ...changes };
  }
  if ("every" in changes) return { ...bounds, ...changes };
  const { cron, timeZone, dst } = stored;
  return { cron, timeZone, ...bounds, ...changes, dst: merged(dst, changes.dst) };
}

function retryAfter({ retry }: DefinitionRecord, changes: object): object {
  return retry && typeof changes === "object" ? changedRetry(retry, givenIn(changes)) : changes;
}

/** Merges nested options. A value that is not an object is passed on, for validation to reject. */
function merged<Options extends object>(stored: Options, changes: object = {}): Options {
  return typeof changes === "object" ? { ...stored, ...givenIn(changes) } : changes;
}

/**
 * Checks a new input against the task's schema, and refuses it if it would change what the task
 * derives from its input: the key of `unique`, `throttle` or `debounce`, its limits, or its tags.
 * The record does not say which of those came from the old input, so an edit cannot update them.
 */
async function requireSameKeys(
  stored: DefinitionRecord,
  options: ScheduleOptions<never>,
  task: RegisteredTask | undefined,
): Promise<void> {
  const derivedFromInput = (definition: DefinitionRecord) => [
    claimOfRuns(definition)?.key,
    // Limits that the schedule's own options have set do not depend on the input.
    stored.limitsGiven ? undefined : definition.limits,
    // `inputTags` says that the task computes tags from its input.
    definition.inputTags ? definition.definedTags : undefined,
  ];
  // With `byName`, nothing was derived from the old input, so there is nothing to compare.
  const old = derivedFromInput(stored);
  if (!task) {
    if (stored.byName || old.every((keys) => keys === undefined)) return;
    throw new InvalidOptionsError(
      `The keys, limits or tags of ${stored.task} may depend on its input, and this process does ` +
        "not have the task. Edit the input in an app that lists it, or with --app.",
    );
  }
  const resolved = derivedFromInput(await resolveSchedule(options, () => task));
  const isSame = (keys: unknown, index: number) =>
    keys === undefined || digestOf(keys) === digestOf(old[index] ?? null);
  if (stored.byName || resolved.every(isSame)) return;
  throw needsReplace("input", "its keys, limits or tags would change too");
}

function needsReplace(option: string, why: string): InvalidOptionsError {
  return new InvalidOptionsError(
    `The ${option} of this schedule cannot be edited, because ${why}. Give it a whole new ` +
      "definition: schedules.create with replace.",
  );
}
