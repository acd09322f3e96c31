/**
 * Stores the schedules that an app declares in its code. When the app opens, it calls
 * `resolveDeclared` to validate them, `requireStorable` to check for conflicts, and
 * `declareSchedules` to write them. Other versions of the app may be running at the same time.
 *
 * `broker/declarations/rule.ts` says whose definition is stored. When one replaces another, the
 * instants handled so far, the pause, the runs and the counts stay.
 *
 * A schedule belongs to an app, which may be several programs: a web server that gives the app's
 * name, and `etask worker`, which loads the same module without a name. So a program without a name
 * belongs to the app that has one, as long as both declare the same task. Two apps with names, or
 * two tasks, are a conflict.
 *
 * Everything is checked before the first schedule is written. Each is written by compare-and-swap,
 * so any number of processes may open at once. If one dies in between, the missing schedules are
 * stored when the app opens again. A schedule that is no longer declared stays, and is reported
 * (`dropped-schedules.ts`).
 *
 * A record's `declared` field holds the owning app, the definition's hash and version, and the
 * hashes of the definitions that it has replaced (its *history*). In short, a higher version wins,
 * and at the same version a definition wins at once only if the history does not have it yet. A
 * *rhythm* is the part of a definition that says when it runs, and an *instant* is one due time.
 */

import type { Runtime } from "../base/async/loop.ts";
import { mapConcurrent } from "../base/async/map-concurrent.ts";
import { publish } from "../base/events/events.ts";
import { digestOf } from "../base/values/digest.ts";
import {
  type Compare,
  type Comparison,
  reportDeclarationFailure,
} from "../broker/declarations/declaration-check.ts";
import { type DifferenceText, differenceText } from "../broker/declarations/difference-text.ts";
import {
  type Difference,
  historyWith,
  isSameHistory,
  obstacleAtOpening,
  withFlags,
} from "../broker/declarations/rule.ts";
import { BudgetCheck } from "../broker/limits/budget-check.ts";
import type { Store } from "../store/store.ts";
import type { PlainStore } from "../store/views.ts";
import type { RegisteredTask } from "../task/define/task.ts";
import { scheduleKey } from "../task/keys/keyspace.ts";
import { readOr } from "../task/read/task-reader.ts";
import type { DeclaredHistory, DefinitionFlags } from "../task/records/declarations.ts";
import {
  amendDeclared,
  changeSchedule,
  readSchedule,
  type ScheduleChange,
  type StoredSchedule,
} from "./change-schedule.ts";
import { type DeclaredSchedule, requireDeclared } from "./define-schedule.ts";
import { followsClock } from "./moving-start.ts";
import { withNextTick } from "./reckoning.ts";
import { resolveSchedule } from "./resolve-schedule.ts";
import { ScheduleConflictError } from "./schedule-errors.ts";
import { type DeclaredRecord, type DefinitionRecord, decodeSchedule } from "./schedule-record.ts";
import { reportAbbreviation } from "./zone-abbreviations.ts";

/** The app of programs that give no name. */
export const NAMELESS = "default";

/** A schedule in the code of an app, with every default filled in. */
export interface ScheduleInCode {
  readonly app: string;
  readonly name: string;
  readonly version: number;
  readonly hash: string;
  readonly definition: DefinitionRecord;
}

/**
 * Checks that the store can take these schedules, and writes nothing. Their costs must fit the
 * limits that `budgets` reads.
 *
 * @throws ScheduleConflictError (`SCHEDULE_CONFLICT`) when a name belongs to another app, or was
 *   created by hand.
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) for a cost above the whole budget.
 */
export async function requireStorable(
  store: PlainStore,
  declarations: readonly ScheduleInCode[],
  budgets: Pick<Store, "get"> = store,
): Promise<void> {
  await Promise.all(
    declarations.map(async (each) => {
      const stored = await readSchedule(store, each.name);
      if (stored) requireOwn(each, stored);
      // A budget that was lowered since must not keep the app from opening.
      if (stored?.record.declared?.hash === each.hash) return;
      await new BudgetCheck().require(budgets, each.definition.limits);
    }),
  );
}

/**
 * Stores schedules that have passed {@link requireStorable}, unless newer ones are stored.
 * `isNewest` says that this code is known to be the newest, so it wins even with an earlier
 * definition or version. `undecoded` is a view of the store that needs no payload codec.
 *
 * Returns a function that compares the code's schedules with the stored ones. A running worker or
 * Beat uses it to report differences, and to bring its own definition back after a rollback.
 */
export async function declareSchedules(
  store: PlainStore,
  runtime: Runtime,
  declarations: readonly ScheduleInCode[],
  isNewest = false,
  undecoded: Store = store,
): Promise<Compare> {
  await Promise.all(
    declarations.map(async (each) => {
      const declared = await declare(store, runtime, each, isNewest);
      // Record whether this process had to leave a different definition in the store.
      const flags = { refused: Number(declared?.hash !== each.hash) };
      if (!declared || !withFlags(declared, flags)) return;
      await updateDeclaredFlags(undecoded, each.name, declared, flags).catch(
        reportDeclarationFailure,
      );
    }),
  );
  return () =>
    mapConcurrent(declarations, async (each) => ({
      ...comparisonOf(store, runtime, each, await readDeclared(undecoded, each.name)),
      markRun: (judged: DeclaredHistory) =>
        updateDeclaredFlags(undecoded, each.name, judged, { ran: 1 }),
    }));
}

/**
 * Sets flags on the stored declaration: `ran` (a worker or Beat has run with it) or `refused`. Does
 * nothing if the declaration's history has changed since the caller read it as `judged`.
 */
function updateDeclaredFlags(
  store: Store,
  name: string,
  judged: DeclaredHistory,
  flags: DefinitionFlags,
): Promise<void> {
  return amendDeclared(store, name, (declared) =>
    isSameHistory(judged, declared) ? withFlags(declared, flags) : undefined,
  );
}

/** The stored state of a schedule that the code declares. Empty if the record is damaged. */
export interface FoundSchedule {
  readonly declared?: DeclaredRecord;
  /** Set instead of `declared` if the schedule was removed, or was created by hand. */
  readonly byOperator?: Difference;
}

/** Reads the declaration of a schedule. */
export async function readDeclared(store: Store, name: string): Promise<FoundSchedule> {
  const entry = await store.get(scheduleKey(name));
  if (!entry) return { byOperator: { is: "removed" } };
  const record = readOr(entry, decodeSchedule);
  if (!record) return {};
  const { declared } = record;
  return declared ? { declared } : { byOperator: { is: "created-by-hand" } };
}

/**
 * Resolves the schedules of an app, without a store. `find` returns a task of the app by name.
 *
 * @throws InvalidScheduleError, InvalidOptionsError, InvalidInputError
 * @throws ScheduleConflictError (`SCHEDULE_CONFLICT`) when a name is declared twice.
 */
export async function resolveDeclared(
  app: string,
  schedules: readonly DeclaredSchedule[],
  find: (task: string) => RegisteredTask | undefined,
): Promise<ScheduleInCode[]> {
  const seen = new Set<string>();
  const declarations: ScheduleInCode[] = [];
  for (const { name, version, options } of requireDeclared(schedules)) {
    if (seen.has(name)) {
      throw new ScheduleConflictError(`The schedule ${name} is declared twice by the app ${app}.`);
    }
    seen.add(name);
    const definition = await resolveSchedule(options, find);
    // compat(data): the hash leaves out two fields, so that programs that declare the same schedule
    // agree whether or not they list its task (`byName`), and also agree with 0.3.0, which does not
    // record where the limits came from (`limitsGiven`).
    const { byName: _unlisted, limitsGiven: _source, ...declared } = definition;
    declarations.push({ app, name, version, hash: digestOf(declared), definition });
  }
  return declarations;
}

/**
 * Creates or replaces one schedule, and returns the declaration that is stored afterwards. If an
 * *obstacle*, such as a higher stored version, prevents the replacement, that is reported.
 */
async function declare(
  store: Store,
  runtime: Runtime,
  declaration: ScheduleInCode,
  isNewest: boolean,
): Promise<DeclaredRecord | undefined> {
  const now = runtime.clock.now();
  reportAbbreviation(declaration.name, declaration.definition.rhythm);
  const obstacleIn = (declared: DeclaredRecord) =>
    isNewest ? undefined : obstacleAtOpening(declaration, declared);
  let startMoves = false;
  const { record } = await changeSchedule(store, runtime, declaration.name, (stored) => {
    if (!stored) return created(declaration, now);
    const declared = requireOwn(declaration, stored);
    startMoves = followsClock(declaration.definition.rhythm, stored.record, now);
    return obstacleIn(declared) ? undefined : replaced(declaration, stored, declared, now);
  });
  if (startMoves) publish("etask:schedule:start-moves", { schedule: declaration.name });
  const { declared } = record;
  const obstacle = declared && declared.hash !== declaration.hash && obstacleIn(declared);
  if (obstacle) reportDifference(declaration, declared, differenceText(obstacle));
  return declared;
}

/** Pairs a schedule in code with the stored one, with callbacks to store ours or to report. */
function comparisonOf(
  store: Store,
  runtime: Runtime,
  declaration: ScheduleInCode,
  { declared, byOperator }: FoundSchedule,
): Comparison {
  const { name, hash, version } = declaration;
  return {
    key: scheduleKey(name),
    hash,
    version,
    stored: declared,
    byOperator,
    restore: async (judged) => {
      await changeSchedule(store, runtime, name, (stored) => {
        if (!stored || !isSameHistory(judged, stored.record.declared)) return undefined;
        return replaced(declaration, stored, requireOwn(declaration, stored), runtime.clock.now());
      });
    },
    report: (text) => reportDifference(declaration, declared, text),
  };
}

function reportDifference(
  { name: schedule, version }: ScheduleInCode,
  declared: DeclaredRecord | undefined,
  text: DifferenceText,
): void {
  const storedVersion = declared?.version ?? 0;
  publish("etask:schedule:superseded", { schedule, version, storedVersion, ...text });
}

/** Returns the stored declaration with its future owner. Throws if it is not this app's. */
function requireOwn(declaration: ScheduleInCode, stored: StoredSchedule): DeclaredRecord {
  const { declared, definition } = stored.record;
  const app = declared && ownerOf(declaration, declared, definition);
  if (declared && app !== undefined) return { ...declared, app };
  throw new ScheduleConflictError(conflictText(declaration, stored));
}

/** The app that owns the schedule from now on; `undefined` if it belongs to another app. */
function ownerOf(
  { app, definition }: ScheduleInCode,
  declared: DeclaredRecord,
  stored: DefinitionRecord,
): string | undefined {
  if (declared.app === app) return app;
  if (definition.task !== stored.task) return undefined;
  if (app === NAMELESS) return declared.app;
  return declared.app === NAMELESS ? app : undefined;
}

function conflictText(
  { app, name, definition }: ScheduleInCode,
  { record }: StoredSchedule,
): string {
  const { declared, definition: stored } = record;
  const wanted = `${appText(app)} declares it for the task ${definition.task}`;
  if (!declared) {
    return (
      `The schedule ${name} was created manually, but ${wanted}. Remove the stored one ` +
      `(etask schedules remove ${name}), or rename one of the two.`
    );
  }
  const remedy =
    declared.app === NAMELESS || app === NAMELESS
      ? "If both are versions of the same app, first start the program that sets the app's name."
      : "If both are the same app, give them the same name: createApp({ name }).";
  return (
    `The schedule ${name} is declared by ${appText(declared.app)} for the task ` +
    `${stored.task}, and ${wanted}. Different apps must use different schedule names. ` +
    `${remedy}`
  );
}

function appText(app: string): string {
  return app === NAMELESS ? "an unnamed app" : `the app ${app}`;
}

function created({ app, hash, version, definition }: ScheduleInCode, now: number): ScheduleChange {
  const record: ScheduleChange = {
    definition,
    declared: { app, hash, version, superseded: [] },
    createdAt: now,
    updatedAt: now,
    fired: 0,
    skipped: 0,
    buffered: [],
    runs: [],
  };
  return withNextTick(record, now);
}

/** The record with the code's definition in place of the stored one; `undefined` if up to date. */
function replaced(
  { hash, version, definition }: ScheduleInCode,
  { record }: StoredSchedule,
  declared: DeclaredRecord,
  now: number,
): ScheduleChange | undefined {
  const { app } = declared;
  const known = declared.hash === hash && declared.version === version;
  if (known && record.declared?.app === app && !declared.droppedAt) return undefined;
  const { superseded } = historyWith(hash, declared);
  const next = {
    ...record,
    definition,
    declared: { app, hash, version, superseded },
    updatedAt: now,
  };
  return withDefinition(next, record.definition, now);
}

/**
 * Adapts a record to its changed definition: with the same rhythm, what is due stays due; a new
 * rhythm begins now.
 */
export function withDefinition(
  record: ScheduleChange,
  before: DefinitionRecord,
  now: number,
): ScheduleChange {
  const same = digestOf(record.definition.rhythm) === digestOf(before.rhythm);
  return same ? record : withNextTick(record, now);
}
