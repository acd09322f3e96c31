/**
 * Makes the function of a `ctx.transaction` take effect exactly once, by committing a row with its
 * result in the same PostgreSQL transaction as the user's writes.
 *
 * Normally `run` opens a transaction, inserts the step's row as `open`, calls the function, sets
 * the row to `done` with the result, and commits. If the row is `done` already, an earlier try has
 * committed, and its result is returned without calling the function. Before the step fails for
 * good, `settle` writes the row as `closed`, a tombstone that keeps a slow try from committing
 * later. The tables are in `schema.ts`, and are created at the first use.
 *
 * Two checks guard against a missing row. Old rows are swept away, and the "horizon" is the store's
 * revision at the last such removal: an attempt that began before it must confirm that it still
 * holds its task. And a failover may lose rows, so a transaction at an unknown "location" (server
 * and database) is repeated after the store has checked for lost writes.
 *
 * The SQL states used here are 42501 (no permission), 55P03 (lock timeout), 3F000 and 42883 (no
 * such schema or function), 25P02 (the transaction has failed) and ETS01 (raised by our own
 * schema).
 */
import { InvalidOptionsError, messageOf } from "../../../base/errors.ts";
import { digestOf } from "../../../base/values/digest.ts";
import { encodeJson, fieldsIn } from "../../../base/values/json.ts";
import { secureBytes } from "../../../base/values/random.ts";
import { untilAnswered } from "../../../coordination/until-answered.ts";
import { keyAbsent, put } from "../../../store/part.ts";
import { hasSqlState, READ_ONLY } from "../../../store/postgres/failure.ts";
import { LOCATION_SQL } from "../../../store/postgres/sql/common.ts";
import { contextOf } from "../../../task/codec/user-fields.ts";
import { isSnooze, type Snooze, snooze } from "../../../task/define/outcome.ts";
import { ERASED_RESULT, IDENTITY_KEY } from "../../../task/keys/keyspace.ts";
import { saltOf } from "../../../task/processes/known-layout.ts";
import { idempotencyKeyOf, rowIdsOf } from "../../../task/steps/idempotency-key.ts";
import type { StepsHost } from "../engine/host.ts";
import type { Step } from "../engine/step.ts";
import type { AtomicEffect, EffectTry, SettledEffect } from "../kinds/function.ts";
import { ResultErased, reasonIn } from "../kinds/refusal.ts";
import { isProven, prove } from "./locations.ts";
import type { OwnSql } from "./role.ts";
import { isSqlConflict, type OpenTransaction, runnerMisused, transact } from "./runner.ts";
import { createStepRowsSql } from "./schema.ts";
import { hasLostSession, isSessionLost } from "./sessions.ts";
import { sweepStepRows } from "./sweep.ts";

/**
 * The store's random name, cached for each lease of a worker. Emptying the store ends the lease.
 */
const identities = new WeakMap<object, Promise<string>>();
/** The most transactions that one try runs in a row before it pauses. */
const REPEATS_MAX = 5;

const PUT = `select json_build_array(${LOCATION_SQL}, etask_transactions.put($1::text::uuid, $2::text,
  $3::text, $4::text, $5::text::bigint, $6::text, $7::text))::text as answer`;
const COUNT = "select count(*)::text as answer from etask_transactions";
const HAS_STORE = `${COUNT}.stores where store = $1::text`;
const HAS_ROW = `${COUNT}.steps where id = $1::text::uuid and state = $2::text`;
const INCOMPLETE_SCHEMA_MESSAGE =
  "The schema etask_transactions lacks its function put. Create it as in " +
  "docs/guides/transactional-steps.md.";
const GRANTS =
  "GRANT USAGE ON SCHEMA etask_transactions TO role; " +
  "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA etask_transactions TO role";
/** A wrong password or role, and a missing database. */
const NO_LOGIN = ["28000", "28P01", "3D000"];

/**
 * What the SQL function `put` returns. `sweeps` says that a sweep of old rows is due. `new store`
 * says that it has only registered this store, so the transaction must be repeated.
 */
type Row =
  | { readonly is: "open"; readonly horizon: number; readonly sweeps: boolean }
  | { readonly is: "done"; readonly result: string }
  | { readonly is: "closed" | "new store" };

/**
 * Thrown to roll a transaction back for a reason that is no failure: another transaction has locked
 * the row, the schema is missing, the location is new ("new place"), the horizon has risen, or the
 * function has returned a snooze.
 */
class Rollback extends Error {
  readonly why: "locked" | "no schema" | "new place" | { readonly horizon: number } | Snooze;

  constructor(why: Rollback["why"]) {
    super("etask rolls this transaction back, and repeats it.");
    this.why = why;
  }
}

/** The row of one step, for one attempt. */
export class StepRow implements AtomicEffect {
  readonly #step: Step;
  readonly #openTransaction: OpenTransaction;
  /** The store's name, which keeps apart the rows of several stores in one database. */
  #storeName = "";
  /** Where the last transaction ran; see `locations.ts`. */
  #location = "";
  /** A revision at which this attempt held its task, so no sweep up to it has removed the row. */
  #horizon: number;
  #isSweepDue = false;
  /** How far the function has come in the last transaction. */
  #functionState: "not called" | "called" | "failed" | "cut off" = "not called";
  /** The schema was created just now, so nothing of it should be missing. */
  #hasCreated = false;
  /** The last error of one of etask's own statements. */
  #refusal: unknown;

  constructor(step: Step, open: OpenTransaction) {
    this.#step = step;
    this.#openTransaction = open;
    this.#horizon = step.engine.host.attempt.fence;
  }

  /** Makes one try. Resolves to the step's result, or to a snooze if it must wait. */
  async run(call: EffectTry): Promise<unknown> {
    this.#storeName = await storeIdentity(this.#step.engine.host);
    for (let count = 0; count < REPEATS_MAX; count += 1) {
      this.#functionState = "not called";
      call.signal.throwIfAborted();
      try {
        const row = await this.#ownRow((id) => this.#commit(id, call));
        if (!row) continue;
        if (row.is === "done") return await this.#decode(row.result);
        if (row.is === "closed") throw new Error("Another attempt has ended this step.");
      } catch (error) {
        if (isSqlConflict(error)) continue;
        if (this.#functionState === "not called" && this.#mustWait(error)) {
          return call.awaitDatabase(error);
        }
        if (this.#wasCutOff(error)) return call.repeatCutOff(error);
        if (!(error instanceof Rollback)) throw error;
        const { why } = error;
        if (isSnooze(why)) return why;
        if (why === "locked") break;
        if (typeof why === "object") {
          await call.requireHeld();
          this.#horizon = why.horizon;
          continue;
        }
        try {
          await this.#createSchema();
        } catch (refusal) {
          if (refusal instanceof InvalidOptionsError || hasSqlState(refusal, "42501"))
            throw refusal;
          return call.awaitDatabase(refusal);
        }
      }
    }
    return snooze(call.pauseMs(), "another transaction to end");
  }

  /**
   * After a failed try: returns the result if the step has committed after all. Otherwise writes
   * the tombstone and returns "none", or returns "undecided" if that is not possible now.
   */
  async settle(): Promise<SettledEffect> {
    if (this.#step.engine.host.epochEnded?.aborted) return "undecided";
    this.#storeName = await storeIdentity(this.#step.engine.host);
    try {
      const row = await this.#ownRow((id) => this.#close(id));
      if (!row) return "undecided";
      return row.is === "done" ? { value: await this.#decode(row.result) } : "none";
    } catch (error) {
      if (isSqlConflict(error)) return "undecided";
      if (!(error instanceof Rollback)) throw error;
      if (error.why !== "no schema") return "undecided";
    }
    try {
      await this.#createSchema();
    } catch (error) {
      // The role may not create the schema, so no try can have committed or will commit.
      if (hasSqlState(error, "42501")) return "none";
      throw error;
    }
    return this.#hasCreated ? this.settle() : "undecided";
  }

  /** After a success, removes obsolete rows of other steps if that is due. */
  async tidy(): Promise<void> {
    if (this.#isSweepDue)
      await sweepStepRows(this.#step.engine.host, this.#openTransaction, this.#storeName);
  }

  /**
   * Calls `write` with the id of the step's row, and returns the row. Usually the first id is
   * right. But a task that was created again with another input, after a restore, finds the
   * finished row of its predecessor there, and goes on to the next id. Returns `undefined` if the
   * row may have been lost in a failover, and must be read again.
   */
  async #ownRow(write: (id: string) => Promise<Row>): Promise<Row | undefined> {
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

  /** Repeats `write` if it has met a location for which the store must be asked first. */
  async #atProvenLocation(write: () => Promise<Row>): Promise<Row> {
    for (;;) {
      try {
        return await write();
      } catch (error) {
        if (!(error instanceof Rollback && error.why === "new place")) throw error;
      }
      await prove(this.#step.engine.host, this.#location).catch((error: unknown) => {
        this.#refusal = error;
        throw error;
      });
    }
  }

  /** False if the row was seen on a server that the store has left, so that it may be lost. */
  #mayTrustRow(id: string): boolean {
    const { store, commits } = this.#step.engine.host;
    return store.upkeep?.sawStepRow?.(this.#location, id, commits.dependOnRow?.()) !== false;
  }

  /** Whether a stored result is for this task's input, and not for that of a predecessor. */
  async #isOwnResult(result: string): Promise<boolean> {
    const own = this.#workKey;
    if (own === undefined || result === ERASED_RESULT) return true;
    const { work } = JSON.parse(result);
    return ((await this.#step.engine.host.coder?.decode(work)) ?? work) === own;
  }

  /**
   * The step's idempotency key, which depends on all inputs. It is stored with the result, but only
   * for a task with a `seed`, since only such a task may be created again.
   */
  get #workKey(): string | undefined {
    const { engine, key } = this.#step;
    const { spec } = engine.host;
    return spec.seed && idempotencyKeyOf(spec, { is: "function", step: key });
  }

  /** Whether the database is away or refuses etask, which says nothing about the step. */
  #mustWait(error: unknown): boolean {
    if (error instanceof Rollback || error instanceof InvalidOptionsError) return false;
    return error === this.#refusal || isSessionLost(error) || hasSqlState(error, ...NO_LOGIN);
  }

  /** Whether the connection was lost after the function had been called. */
  #wasCutOff(error: unknown): boolean {
    if (this.#functionState !== "called") return this.#functionState === "cut off";
    return isSessionLost(error) || hasSqlState(error, READ_ONLY);
  }

  /** Returns the function's encoded result, or its snooze. */
  async #callFunction(call: EffectTry, sql: OwnSql, tx: unknown): Promise<string | Snooze> {
    this.#functionState = "called";
    try {
      const returned = await call.work(tx);
      return isSnooze(returned) ? returned : await this.#encode(returned);
    } catch (error) {
      const isJudged = call.signal.aborted || isSqlConflict(error);
      this.#functionState = !isJudged && (await hasLostSession(sql, error)) ? "cut off" : "failed";
      throw error;
    }
  }

  /** The normal transaction: opens the row, calls the function, and stores its result. */
  async #commit(id: string, call: EffectTry): Promise<Row> {
    const { value, isConfirmed } = await transact(
      this.#openTransaction,
      async (sql, tx): Promise<Row> => {
        const row = await this.#put(sql, id, "open");
        if (row.is !== "open") return row;
        if (row.horizon > this.#horizon) throw new Rollback(row);
        this.#isSweepDue = row.sweeps;
        call.signal.throwIfAborted();
        const result = await this.#callFunction(call, sql, tx);
        if (isSnooze(result)) throw new Rollback(result);
        call.signal.throwIfAborted();
        await this.#put(sql, id, "done", result);
        return { is: "done", result };
      },
    );
    if (!isConfirmed) await this.#requireStored(id, value);
    return value;
  }

  /** Writes the tombstone, unless the row is `done`. */
  async #close(id: string): Promise<Row> {
    const { value, isConfirmed } = await transact(this.#openTransaction, (sql) =>
      this.#put(sql, id, "closed"),
    );
    if (!isConfirmed && value.is !== "done") await this.#requireStored(id, value);
    return value;
  }

  /**
   * Checks in a new transaction that the last one has committed, if its runner left that unclear.
   */
  async #requireStored(id: string, { is }: Row): Promise<void> {
    const [query, ...values] =
      is === "new store" ? [HAS_STORE, this.#storeName] : [HAS_ROW, id, is];
    const { value: count } = await transact(this.#openTransaction, (sql) => sql.run(query, values));
    if (count !== "1") throw runnerMisused("has not committed");
  }

  async #put(
    sql: OwnSql,
    id: string,
    state: "open" | "done" | "closed",
    result = "",
  ): Promise<Row> {
    const { id: task, fence } = this.#step.engine.host.attempt;
    const values = [id, this.#storeName, task, this.#step.key, String(fence), state, result];
    const hasCreated = this.#hasCreated;
    this.#hasCreated = false;
    try {
      const [location, row]: [string, string] = JSON.parse(await sql.run(PUT, values));
      this.#location = location;
      if (!isProven(this.#step.engine.host, location)) throw new Rollback("new place");
      return JSON.parse(row);
    } catch (error) {
      if (error instanceof Rollback) throw error;
      const isMissing = hasSqlState(error, "3F000", "42883");
      if (isMissing && !hasCreated) throw new Rollback("no schema");
      if (hasSqlState(error, "55P03")) throw new Rollback("locked");
      this.#refusal = isMissing
        ? new Error(INCOMPLETE_SCHEMA_MESSAGE, { cause: error })
        : withAdvice(error);
      throw this.#refusal;
    }
  }

  async #createSchema(): Promise<void> {
    try {
      await transact(this.#openTransaction, (sql) => sql.execute(createStepRowsSql()));
      this.#hasCreated = true;
    } catch (error) {
      if (!hasSqlState(error, "55P03") && !isSqlConflict(error)) throw withAdvice(error);
    }
  }

  async #encode(value: unknown): Promise<string> {
    const { coder, spec } = this.#step.engine.host;
    const holder = { value, work: this.#workKey };
    if (coder?.encodes) {
      const names = (["value", "work"] as const).filter((name) => holder[name] !== undefined);
      const fields = names.map((name) => ({ holder, name, kind: "value" as const }));
      await coder.encodeFields(fields, contextOf(spec));
    }
    return JSON.stringify(holder);
  }

  async #decode(result: string): Promise<unknown> {
    if (result === ERASED_RESULT) {
      throw new ResultErased(
        "The step has committed, but its result was erased, before a restore or in a copy of the " +
          "store. It is not run again or undone. Check what it did, then remove the task.",
      );
    }
    const { value } = JSON.parse(result);
    return this.#step.engine.host.coder?.decode(value) ?? value;
  }
}

/** Replaces a database error that the user can fix by one that says how. */
function withAdvice(cause: unknown): unknown {
  if (hasSqlState(cause, "ETS01")) {
    const what =
      "has opened no transaction, or the step has ended it, or its driver has continued in a new " +
      "session (postgres.js 3 does, so writes may commit twice: use version 4)";
    return runnerMisused(what, cause);
  }
  if (hasSqlState(cause, "25P02")) {
    return new Error(
      "The step has caught an SQL error, so its transaction cannot commit. Let the error " +
        "through, or run that statement in a savepoint.",
    );
  }
  if (!hasSqlState(cause, "42501")) return cause;
  const reason = messageOf(reasonIn(cause));
  if (/row-level security/.test(reason)) return cause;
  if (/for (table|schema) /.test(reason)) {
    return new Error(`${reason}. For the role that logs in, run: ${GRANTS}`, { cause });
  }
  return new Error(
    `The role may not create or use the schema etask_transactions: ${reason}. ` +
      "As an administrator, run the SQL in docs/guides/transactional-steps.md.",
    { cause },
  );
}

/** The random name of the store. The first call creates it. */
function storeIdentity(host: StepsHost): Promise<string> {
  const lease = host.leaseLost ?? host;
  const known = identities.get(lease);
  if (known) return known;
  const identity = untilAnswered(() => readOrCreate(host), host.runtime, host.giveUp);
  identities.set(lease, identity);
  identity.catch(() => identities.delete(lease));
  return identity;
}

async function readOrCreate({ store }: StepsHost): Promise<string> {
  let entry = await store.get(IDENTITY_KEY);
  while (!entry) {
    // With a salt, the store gets the same name again if a restore has lost this write.
    const salt = saltOf(store);
    const id = salt ? digestOf(["identity", salt]).slice(0, 24) : secureBytes(12).toString("hex");
    const writes = [put(IDENTITY_KEY, encodeJson({ id }))];
    await store.commit([{ guards: [keyAbsent(IDENTITY_KEY)], writes }]);
    entry = await store.get(IDENTITY_KEY);
  }
  return String(fieldsIn(entry.value).id);
}
