import { InvalidOptionsError } from "../base/errors.ts";
import { requireInteger, requireKnownKeys, shown } from "../base/values/options.ts";
import { requireScheduleName, SCHEDULE_OPTIONS } from "./resolve-schedule.ts";
import type { ScheduleOptions } from "./schedule-options.ts";

/** A schedule that an app declares in its code. */
export interface DeclaredSchedule {
  readonly name: string;
  readonly version: number;
  readonly options: ScheduleOptions<never>;
}

/** The options of {@link defineSchedule}. */
export type ScheduleDeclaration<In> = ScheduleOptions<In> & {
  /**
   * The schedule's name, which is the prefix of its tasks' ids: 1 to 100 ASCII letters, digits and
   * `_ . -`, starting with a letter or digit.
   */
  readonly name: string;
  /**
   * A higher version replaces the stored definition at once, and a lower one never does. From 0 to
   * 1,000,000,000. Default 0.
   */
  readonly version?: number | undefined;
};

/**
 * Declares a schedule in code, for `createApp({ schedules: [...] })`. It is stored when the app
 * opens, and again only if its definition has changed.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when a field is unknown, or the name or version
 *   is not valid; the rest is validated when the app opens.
 */
export function defineSchedule<In = unknown>(
  declaration: ScheduleDeclaration<In>,
): DeclaredSchedule {
  requireKnownKeys("defineSchedule", declaration, ["name", "version", ...SCHEDULE_OPTIONS]);
  const { name, version = 0, ...options } = declaration;
  return {
    name: requireScheduleName(name),
    version: requireInteger("version", version, 0, 1_000_000_000),
    options: options as unknown as ScheduleOptions<never>,
  };
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless it is a list of declared schedules. */
export function requireDeclared(schedules: unknown): readonly DeclaredSchedule[] {
  if (!Array.isArray(schedules)) {
    throw new InvalidOptionsError(`schedules must be an array; got ${shown(schedules)}.`);
  }
  for (const [index, each] of schedules.entries()) {
    const { name, version, options } = (each ?? {}) as Partial<DeclaredSchedule>;
    if (typeof name === "string" && typeof version === "number" && options) continue;
    throw new InvalidOptionsError(
      `schedules[${index}] must be created with defineSchedule(...); got ${shown(each)}.`,
    );
  }
  return schedules;
}
