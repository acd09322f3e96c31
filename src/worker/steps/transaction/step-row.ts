/**
 * Makes the function of a `ctx.transaction` take effect exactly once, by committing a row with its
 * result in the same PostgreSQL transaction as the user's writes (`schema.ts`).
 *
 * Normally `run` opens a transaction, inserts the step's row as `open`, calls the function, sets
 * the row to `done` with the result, and commits. If the row is `done` already, an earlier try has
 * committed, and its result is returned without calling the function. Before the step fails for
 * good, `settle` writes the row as `closed`, which keeps a slow try from committing later.
 *
 * A row may also be missing although the step has committed: a sweep may have removed it
 * (`sweep.ts`), or a failover may have lost it (`locations.ts`). If either is possible, the
 * transaction is rolled back before the function is called, and repeated after a check.
 */

import { InvalidOptionsError, messageOf } from "../../../base/errors.ts";
import { parseMarked, stringifyStored } from "../../../base/non-finite.ts";
import { hasSqlState, READ_ONLY } from "../../../store/postgres/failure.ts";
import { LOCATION_SQL } from "../../../store/postgres/sql/common.ts";
import { contextOf } from "../../../task/codec/user-fields.ts";
import { isSnooze, type Snooze, snooze } from "../../../task/define/outcome.ts";
import { ERASED_RESULT } from "../../../task/keys/keyspace.ts";
import { idempotencyKeyOf, rowIdsOf } from "../../../task/steps/idempotency-key.ts";
import type { Step } from "../engine/step.ts";
import type { AtomicEffect, EffectTry, SettledEffect } from "../kinds/atomic-effect.ts";
import { ResultErased, reasonIn } from "../kinds/refusal.ts";
import { isProven, prove } from "./locations.ts";
import type { OwnSql } from "./role.ts";
import { type AnyTransactionRunner, isSqlConflict, runnerMisused, transact } from "./runner.ts";
import { createStepRowsSql } from "./schema.ts";
import { hasLostSession, IN_FAILED_TRANSACTION, isSessionLost } from "./sessions.ts";
import { storeNameOf } from "./store-name.ts";
import { sweepStepRows } from "./sweep.ts";

/** The most transactions that one try runs in a row before it pauses. */
const REPEATS_MAX = 5;

const PUT = `select json_build_array(${LOCATION_SQL}, etask_transactions.put($1::text::uuid, $2::text,
  $3::text, $4::text, $5::text::bigint, $6::text, $7::text))::text as answer`;
const COUNT = "select count(*)::text as answer from etask_transactions";
const HAS_STORE = `${COUNT}.stores where store = $1::text`;
const HAS_ROW = `${COUNT}.steps where id = $1::text::uuid and state = $2::text`;
const INCOMPLETE_SCHEMA =
  "The schema etask_transactions lacks its function put. Create it as in " +
  "etask's examples/transactional-steps.sql.";
const GRANTS =
  "GRANT USAGE ON SCHEMA etask_transactions TO role; " +
  "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA etask_transactions TO role";

// SQLSTATEs
const NO_PERMISSION = "42501";
const LOCK_TIMEOUT = "55P03";
const NO_SCHEMA_OR_FUNCTION = ["3F000", "42883"];
const RAISED_BY_SCHEMA = "ETS01";
/** A wrong password or role, and a missing database. */
const NO_LOGIN = ["28000", "28P01", "3D000"];

/** What the SQL function `put` returns. */
type Row =
  | { readonly is: "open"; readonly horizon: number; readonly sweeps: boolean }
  | { readonly is: "done"; readonly result: string }
  | { readonly is: "closed" | "new store" };

type RowState = "open" | "done" | "closed";

type RollbackReason =
  | { readonly is: "row locked" | "no schema" | "unproven location" }
  /** Rows were removed up to this revision of the store. */
  | { readonly is: "swept"; readonly horizon: number }
  | { readonly is: "snoozed"; readonly snooze: Snooze };

/** Thrown to roll a transaction back for a reason that is no failure. */
class Rollback extends Error {
  readonly why: RollbackReason;

  constructor(why: RollbackReason) {
    super("etask rolls this transaction back, and repeats it.");
    this.why = why;
  }
}

/** The row of one step, for one attempt. */
export class StepRow implements AtomicEffect {
  readonly #step: Step;
  readonly #runner: AnyTransactionRunner;
  #storeName = "";
  /** Where the last transaction ran; see `locations.ts`. */
  #location = "";
  /** A revision at which this attempt held its task, so no sweep up to it has removed the row. */
  #heldAt: number;
  #isSweepDue = false;
  /** How far the function has come in the last transaction. */
  #functionState: "not called" | "called" | "failed" | "lost connection" = "not called";
  /** The schema was created just now, so nothing of it should be missing. */
  #isSchemaNew = false;
  /** The last error of one of etask's own statements, as opposed to one of the function's. */
  #lastOwnError: unknown;

  constructor(step: Step, runner: AnyTransactionRunner) {
    this.#step = step;
    this.#runner = runner;
    this.#heldAt = step.engine.host.attempt.fence;
  }

  async run(call: EffectTry): Promise<unknown> {
    this.#storeName = await storeNameOf(this.#step.engine.host);
    for (let count = 0; count < REPEATS_MAX; count += 1) {
      this.#functionState = "not called";
      call.signal.throwIfAborted();
      try {
        const row = await this.#writeOwnRow((id) => this.#commit(id, call));
        if (row?.is === "done") return await this.#decode(row.result);
        if (row?.is === "closed") throw new Error("Another attempt has ended this step.");
        // Otherwise repeat: the store was only registered, or the row must be read again.
      } catch (error) {
        if (isSqlConflict(error)) continue;
        if (this.#isDatabaseUnavailable(error)) return call.awaitDatabase(error);
        if (this.#hasLostConnection(error)) return call.repeatAfterLostConnection(error);
        if (!(error instanceof Rollback)) throw error;
        if (error.why.is === "row locked") break;
        const pause = await this.#prepareRepeat(error.why, call);
        if (pause) return pause;
      }
    }
    return snooze(call.pauseMs(), "another transaction to end");
  }

  /** Removes the cause of a rollback. Returns a snooze if the step must pause instead. */
  async #prepareRepeat(why: RollbackReason, call: EffectTry): Promise<Snooze | undefined> {
    if (why.is === "snoozed") return why.snooze;
    if (why.is === "swept") {
      // If this attempt still holds its task, the sweep has not removed its row.
      await call.requireHeld();
      this.#heldAt = why.horizon;
    }
    try {
      if (why.is === "no schema") await this.#createSchema();
    } catch (error) {
      if (error instanceof InvalidOptionsError || hasSqlState(error, NO_PERMISSION)) throw error;
      return call.awaitDatabase(error);
    }
    return undefined;
  }

  /** Returns the result if the step has committed after all. Otherwise closes the row. */
  async settle(): Promise<SettledEffect> {
    if (this.#step.engine.host.epochEnded?.aborted) return "undecided";
    this.#storeName = await storeNameOf(this.#step.engine.host);
    try {
      const row = await this.#writeOwnRow((id) => this.#close(id));
      if (!row) return "undecided";
      return row.is === "done" ? { value: await this.#decode(row.result) } : "none";
    } catch (error) {
      if (isSqlConflict(error)) return "undecided";
      if (!(error instanceof Rollback)) throw error;
      if (error.why.is !== "no schema") return "undecided";
    }
    try {
      await this.#createSchema();
    } catch (error) {
      // The role may not create the schema, so no try can have committed or will commit.
      if (hasSqlState(error, NO_PERMISSION)) return "none";
      throw error;
    }
    return this.#isSchemaNew ? this.settle() : "undecided";
  }

  /** After a success, removes obsolete rows of other steps if that is due. */
  async tidy(): Promise<void> {
    if (this.#isSweepDue)
      await sweepStepRows(this.#step.engine.host, this.#runner, this.#storeName);
  }

  /**
   * Calls `write` with the id of the step's row, and returns the row. Usually the first id is
   * right. But a task that was created again with another input, after a restore, finds the
   * finished row of its predecessor there, and goes on to the next id. Returns `undefined` if the
   * row may have been lost in a failover, and must be read again.
   */
  async #writeOwnRow(write: (id: string) => Promise<Row>): Promise<Row | undefined> {
    const { engine, key, name } = this.#step;
    for (const id of rowIdsOf(engine.host.spec, key, this.#storeName)) {
      const row = await this.#atProvenLocation(() => write(id));
      if (row.is !== "done") return row;
      if (!this.#mayTrustRow(id)) return undefined;
      if (await this.#isOwnResult(row.result)) return row;
    }
    throw new InvalidOptionsError(
      `The step ${name} has committed for too many other inputs, because its task was created ` +
        "again after restores. Check what it did, then enqueue the work as a new task.",
    );
  }

  /**
   * If `write` meets an unknown database server, has the store check for lost writes, and repeats
   * `write`.
   */
  async #atProvenLocation(write: () => Promise<Row>): Promise<Row> {
    for (;;) {
      try {
        return await write();
      } catch (error) {
        if (!(error instanceof Rollback && error.why.is === "unproven location")) throw error;
      }
      await prove(this.#step.engine.host, this.#location).catch((error: unknown) => {
        this.#lastOwnError = error;
        throw error;
      });
    }
  }

  /**
   * False if the row was seen on a server that the store has left, so that it may be lost. If not,
   * has the store look for the row after a later failover.
   */
  #mayTrustRow(id: string): boolean {
    const { store, commits } = this.#step.engine.host;
    return store.upkeep?.sawStepRow?.(this.#location, id, commits.dependOnRow?.()) !== false;
  }

  /** Whether a stored result is for this task's input, and not for that of a predecessor. */
  async #isOwnResult(result: string): Promise<boolean> {
    const own = this.#inputKey;
    if (own === undefined || result === ERASED_RESULT) return true;
    const { work: storedKey } = JSON.parse(result);
    return ((await this.#step.engine.host.coder?.decode(storedKey)) ?? storedKey) === own;
  }

  /**
   * The step's idempotency key, which depends on all inputs. It is stored with the result as
   * `work`, but only for a task with a `seed`, since only such a task may be created again.
   */
  get #inputKey(): string | undefined {
    const { engine, key } = this.#step;
    const { spec } = engine.host;
    return spec.seed && idempotencyKeyOf(spec, { is: "function", step: key });
  }

  /** Whether the database is away or refuses etask, which says nothing about the step. */
  #isDatabaseUnavailable(error: unknown): boolean {
    if (this.#functionState !== "not called") return false;
    if (error instanceof Rollback || error instanceof InvalidOptionsError) return false;
    return error === this.#lastOwnError || isSessionLost(error) || hasSqlState(error, ...NO_LOGIN);
  }

  /** Whether the connection was lost after the function had been called. */
  #hasLostConnection(error: unknown): boolean {
    if (this.#functionState !== "called") return this.#functionState === "lost connection";
    return isSessionLost(error) || hasSqlState(error, READ_ONLY);
  }

  /** Returns the function's encoded result, or its snooze. */
  async #callFunction(call: EffectTry, sql: OwnSql, tx: unknown): Promise<string | Snooze> {
    this.#functionState = "called";
    try {
      const returned = await call.callFunction(tx);
      return isSnooze(returned) ? returned : await this.#encode(returned);
    } catch (error) {
      const hasKnownCause = call.signal.aborted || isSqlConflict(error);
      const isLost = !hasKnownCause && (await hasLostSession(sql, error));
      this.#functionState = isLost ? "lost connection" : "failed";
      throw error;
    }
  }

  /** The normal transaction: opens the row, calls the function, and stores its result. */
  async #commit(id: string, call: EffectTry): Promise<Row> {
    const act = async (sql: OwnSql, tx: unknown): Promise<Row> => {
      const row = await this.#put(sql, id, "open");
      if (row.is !== "open") return row;
      if (row.horizon > this.#heldAt) throw new Rollback({ is: "swept", horizon: row.horizon });
      this.#isSweepDue = row.sweeps;
      call.signal.throwIfAborted();
      const result = await this.#callFunction(call, sql, tx);
      if (isSnooze(result)) throw new Rollback({ is: "snoozed", snooze: result });
      call.signal.throwIfAborted();
      await this.#put(sql, id, "done", result);
      return { is: "done", result };
    };
    const { value, isConfirmed } = await transact(this.#runner, act);
    if (!isConfirmed) await this.#requireStored(id, value);
    return value;
  }

  /** Writes the row as `closed`, unless it is `done`. */
  async #close(id: string): Promise<Row> {
    const act = (sql: OwnSql) => this.#put(sql, id, "closed");
    const { value, isConfirmed } = await transact(this.#runner, act);
    if (!isConfirmed && value.is !== "done") await this.#requireStored(id, value);
    return value;
  }

  /** Checks in a new transaction that the last one has committed, if its runner left that open. */
  async #requireStored(id: string, { is }: Row): Promise<void> {
    const [query, ...values] =
      is === "new store" ? [HAS_STORE, this.#storeName] : [HAS_ROW, id, is];
    const { value: count } = await transact(this.#runner, (sql) => sql.run(query, values));
    if (count !== "1") throw runnerMisused("has not committed");
  }

  async #put(sql: OwnSql, id: string, state: RowState, result = ""): Promise<Row> {
    const { id: task, fence } = this.#step.engine.host.attempt;
    const values = [id, this.#storeName, task, this.#step.key, String(fence), state, result];
    const isSchemaNew = this.#isSchemaNew;
    this.#isSchemaNew = false;
    try {
      const [location, row]: [string, string] = JSON.parse(await sql.run(PUT, values));
      this.#location = location;
      if (!isProven(this.#step.engine.host, location))
        throw new Rollback({ is: "unproven location" });
      return JSON.parse(row);
    } catch (error) {
      if (error instanceof Rollback) throw error;
      const isMissing = hasSqlState(error, ...NO_SCHEMA_OR_FUNCTION);
      if (isMissing && !isSchemaNew) throw new Rollback({ is: "no schema" });
      if (hasSqlState(error, LOCK_TIMEOUT)) throw new Rollback({ is: "row locked" });
      this.#lastOwnError = isMissing
        ? new Error(INCOMPLETE_SCHEMA, { cause: error })
        : withAdvice(error);
      throw this.#lastOwnError;
    }
  }

  async #createSchema(): Promise<void> {
    try {
      await transact(this.#runner, (sql) => sql.execute(createStepRowsSql()));
      this.#isSchemaNew = true;
    } catch (error) {
      if (!hasSqlState(error, LOCK_TIMEOUT) && !isSqlConflict(error)) throw withAdvice(error);
    }
  }

  async #encode(value: unknown): Promise<string> {
    const { coder, spec } = this.#step.engine.host;
    const holder = { value, work: this.#inputKey };
    if (coder?.encodes) {
      const names = (["value", "work"] as const).filter((name) => holder[name] !== undefined);
      const fields = names.map((name) => ({ holder, name, kind: "value" as const }));
      await coder.encodeFields(fields, contextOf(spec));
    }
    return stringifyStored(holder);
  }

  async #decode(result: string): Promise<unknown> {
    if (result === ERASED_RESULT) {
      throw new ResultErased(
        "The step has committed, but its result was erased, before a restore or in a copy of the " +
          "store. It is not run again or undone. Check what it did, then remove the task.",
      );
    }
    const { value } = Object(parseMarked(result));
    return this.#step.engine.host.coder?.decode(value) ?? value;
  }
}

/** Replaces a database error that the user can fix by one that says how. */
function withAdvice(cause: unknown): unknown {
  if (hasSqlState(cause, RAISED_BY_SCHEMA)) {
    const what =
      "has opened no transaction, or the step has ended it, or its driver has continued in a new " +
      "session (postgres.js 3 does, so writes may commit twice: use version 4)";
    return runnerMisused(what, cause);
  }
  if (hasSqlState(cause, IN_FAILED_TRANSACTION)) {
    return new Error(
      "The step has caught an SQL error, so its transaction cannot commit. Let the error " +
        "through, or run that statement in a savepoint.",
    );
  }
  if (!hasSqlState(cause, NO_PERMISSION)) return cause;
  const reason = messageOf(reasonIn(cause));
  if (/row-level security/.test(reason)) return cause;
  if (/for (table|schema) /.test(reason)) {
    return new Error(`${reason}. For the role that logs in, run: ${GRANTS}`, { cause });
  }
  return new Error(
    `The role may not create or use the schema etask_transactions: ${reason}. ` +
      "As an administrator, run etask's examples/transactional-steps.sql.",
    { cause },
  );
}
