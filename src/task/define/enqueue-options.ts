/**
 * Merges and validates the options of an enqueue. They come from the task's definition and from the
 * call, which takes precedence. The result includes the `settings` that the task's spec stores.
 * Most of the work is driven by `OPTION_TABLE`, which has one row for each option.
 */

import { InvalidOptionsError } from "../../base/errors.ts";
import { instantMs } from "../../base/time/date.ts";
import { type Duration, durationMs, TEN_YEARS_MS } from "../../base/time/duration.ts";
import { marksOf } from "../../base/values/marks.ts";
import { requireBoolean, requireKnownKeys } from "../../base/values/options.ts";
import { DEFAULT_PRIORITY, DEFAULT_QUEUE, requireId, requireIdPrefix } from "../keys/names.ts";
import type { TaskSettings } from "../records/records.ts";
import { checkTagsOption } from "../tags.ts";
import { checkClaims } from "./claim.ts";
import { resolveIsolate } from "./isolate.ts";
import { DELAY_OPTIONS, OPTION_ROWS, WORKER_ADDED_OPTIONS } from "./option-table.ts";
import { resolveRetry } from "./retry-policy.ts";
import type { DelayOptions, TaskOptions } from "./task-options.ts";
import { resolveTimeout } from "./timeout.ts";

export * from "./option-table.ts";
export * from "./retention-options.ts";
export type * from "./task-options.ts";

/** The options that are stored as settings. */
const STORED_OPTIONS = OPTION_ROWS.flatMap(
  ([option, { stored, check, inherits = false, default: defaultValue }]) => {
    if (!stored || !check) return [];
    const hasDefault = defaultValue !== undefined;
    const checkedDefault = hasDefault ? check(defaultValue as never) : undefined;
    return [{ option, stored, check, inherits, hasDefault, checkedDefault }];
  },
);

/** {@link DelayOptions} with every default filled in and every bound checked. */
export interface ResolvedDelayOptions {
  readonly id: string | undefined;
  readonly idPrefix: string;
  readonly delayMs: number | undefined;
  readonly at: number | undefined;
  readonly expiresInMs: number | undefined;
  readonly expiresAt: number | undefined;
  readonly settings: TaskSettings;
}

/**
 * Merges a definition's options with those of one call. A call by name has no definition.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed.
 */
export function resolveDelayOptions(
  knownDefinition: TaskOptions | undefined,
  call: DelayOptions = {},
): ResolvedDelayOptions {
  const definition = knownDefinition ?? {};
  requireKnownKeys("delay", call, DELAY_OPTIONS);
  requireNotBoth(call, "id", "idPrefix");
  if (call.allowPlain !== undefined) requireBoolean("allowPlain", call.allowPlain);
  requireNotBoth(call, "in", "at");
  requireNotBoth(call, "expiresIn", "expiresAt");
  const idPrefix = call.idPrefix ?? definition.idPrefix;
  const settings = resolveSettings(definition, call);
  const { at, expiresAt } = call;
  const expiresIn = expiresAt === undefined ? (call.expiresIn ?? definition.expiresIn) : undefined;
  return {
    id: call.id === undefined ? undefined : requireId(call.id),
    idPrefix: idPrefix === undefined ? "" : requireIdPrefix(idPrefix),
    delayMs: optionalMs("in", call.in, 0),
    at: at === undefined ? undefined : instantMs("at", at),
    expiresInMs: optionalMs("expiresIn", expiresIn, 1_000),
    expiresAt: expiresAt === undefined ? undefined : instantMs("expiresAt", expiresAt),
    settings: knownDefinition ? settings : { ...settings, byName: explicitOptionsOf(call) },
  };
}

/**
 * The options that a call by name has set explicitly, where the spec alone would not show that. For
 * example, `queue: "default"` is stored just like no queue at all. The list tells the worker which
 * options of the definition the caller has overridden.
 */
function explicitOptionsOf(call: DelayOptions): string[] {
  const stated: string[] = WORKER_ADDED_OPTIONS.filter((option) => call[option] !== undefined);
  if (call.queue === DEFAULT_QUEUE) stated.push("queue");
  if (call.priority === DEFAULT_PRIORITY) stated.push("priority");
  return stated;
}

/** The stored settings: for each option the call's value, an inherited one, or the default. */
function resolveSettings(definition: TaskOptions, call: DelayOptions): TaskSettings {
  const settings: Record<string, unknown> = {};
  // Every enqueue runs this, so it creates no iterator and does not check defaults again.
  for (let index = 0; index < STORED_OPTIONS.length; index += 1) {
    const row = STORED_OPTIONS[index] as (typeof STORED_OPTIONS)[number];
    let value: unknown = call[row.option];
    if (row.inherits) value ??= definition[row.option as keyof TaskOptions];
    const isStated = value !== undefined && !(value === null && row.hasDefault);
    const checked = isStated ? row.check(value as never) : row.checkedDefault;
    if (checked !== undefined) settings[row.stored] = checked;
  }
  if (definition.atMostOnce && !settings.atMostOnce) {
    throw new InvalidOptionsError(
      "atMostOnce cannot be false for a task defined with atMostOnce: true. Remove the option.",
    );
  }
  // `preempt` needs an idle task. It is an error in the call, and dropped if the definition set it.
  if (settings.preempt && settings.when === undefined) {
    if (call.preempt) {
      throw new InvalidOptionsError(
        'preempt only applies to idle tasks. Set when: "idle", or remove preempt.',
      );
    }
    delete settings.preempt;
  }
  const marks = marksOf(definition);
  if (marks) Object.assign(settings, marks);
  return settings as unknown as TaskSettings;
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) when a definition's options are not allowed. */
export function checkTaskOptions(definition: TaskOptions): void {
  resolveDelayOptions(definition);
  checkClaims(definition);
  const { tags } = definition;
  if (tags !== undefined) checkTagsOption(tags);
  if (definition.retry !== undefined) resolveRetry(definition.retry);
  if (definition.timeout !== undefined) resolveTimeout(definition.timeout);
  resolveIsolate(definition.isolate);
}

function requireNotBoth(call: DelayOptions, a: keyof DelayOptions, b: keyof DelayOptions): void {
  if (call[a] === undefined || call[b] === undefined) return;
  throw new InvalidOptionsError(`Set either ${a} or ${b}, not both.`);
}

function optionalMs(option: string, duration: Duration | undefined, min: number) {
  return duration === undefined ? undefined : durationMs(option, duration, min, TEN_YEARS_MS);
}
