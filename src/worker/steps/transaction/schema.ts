/**
 * The SQL that creates the tables of `ctx.transaction` in the user's database.
 *
 * Each such step writes one row of `steps`, in the same transaction as the user's own writes. So
 * after a crash, the row tells whether the step has committed. Its `state` is one of:
 * - `open`: written first, and exists only within the transaction.
 * - `done`: replaces `open` before the commit, and has the step's result.
 * - `closed`: a tombstone, written before a step fails for good. It keeps every attempt up to its
 *   `fence` (the revision at which an attempt began) from committing later.
 *
 * `stores` has one row per etask store. Obsolete steps are removed by sweeps (`sweep.ts`), which
 * `sweep_at` and `check_at` schedule. So a missing row proves nothing to an attempt that may have
 * lost its task before the last sweep. `horizon` is the store's revision at that sweep.
 */

const TABLES = `create schema if not exists etask_transactions;
create table etask_transactions.stores (
  store text primary key,
  horizon bigint not null default 0,
  sweep_at timestamptz not null default now() + interval '1 minute'
);
create table etask_transactions.steps (
  id uuid primary key, store text not null, task text not null, step text not null,
  fence bigint not null, state text not null, result text,
  created_at timestamptz not null default now(),
  check_at timestamptz not null default now() + interval '1 hour'
);
create index on etask_transactions.steps (store, check_at);`;

/**
 * A trigger that refuses to commit an `open` row, as when the step's function runs COMMIT itself.
 * The transaction's setting `etask.step` has the row's id for as long as the row is `open`.
 */
const REQUIRE_RESULT = `
create function etask_transactions.require_result() returns trigger language plpgsql as $$
begin
  if current_setting('etask.step', true) = new.id::text then
    raise 'A step cannot commit without its result' using errcode = 'ETS01';
  end if;
  return null;
end $$;
create constraint trigger require_result after insert or update on etask_transactions.steps
  initially deferred for each row when (new.state = 'open')
  execute function etask_transactions.require_result();`;

/**
 * The function that sets a row's state, and returns as JSON what the row is now. In order, it:
 * 1. Refuses `done` unless this very transaction has opened the row.
 * 2. Makes the commit durable, even if the session has turned that off.
 * 3. Registers an unknown store, and returns "new store". The caller commits that and repeats.
 * 4. Writes the row, unless it is `done`, or `closed` by this attempt or a later one. Then it
 *    returns that row instead. An upsert takes no predicate locks under SERIALIZABLE.
 * 5. Updates `etask.step`. For `done` and `closed`, that is all.
 * 6. Inserts into `stores` once more. That adds nothing, but causes a serialization failure if the
 *    transaction's snapshot is too old to show the latest horizon.
 * 7. Returns the horizon, and as `sweeps` whether a sweep is due.
 */
const PUT = `
create function etask_transactions.put(
  _id uuid, _store text, _task text, _step text, _fence bigint, _state text, _result text
) returns text language plpgsql set lock_timeout = '1s' as $$
begin
  if _state = 'done' and current_setting('etask.step', true) is distinct from _id::text then
    raise 'The transaction of the step has ended' using errcode = 'ETS01';
  end if;
  if current_setting('synchronous_commit') = 'off' then set local synchronous_commit = on; end if;
  if _state = 'open' and not exists (select from etask_transactions.stores where store = _store)
  then
    insert into etask_transactions.stores values (_store) on conflict do nothing;
    return '{"is": "new store"}';
  end if;
  insert into etask_transactions.steps as s values (_id, _store, _task, _step, _fence, _state)
  on conflict (id) do update set fence = _fence, state = _state, result = nullif(_result, '')
  where s.state = 'open' or s.state = 'closed' and s.fence < _fence;
  if not found then
    return (select json_build_object('is', state, 'result', result)
      from etask_transactions.steps where id = _id);
  end if;
  perform set_config('etask.step', case _state when 'open' then _id::text else '' end, true);
  if _state <> 'open' then return json_build_object('is', _state); end if;
  if current_setting('transaction_isolation') <> 'read committed' then
    insert into etask_transactions.stores values (_store) on conflict do nothing;
  end if;
  return (select json_build_object('is', 'open', 'horizon', horizon, 'sweeps', sweep_at <= now())
    from etask_transactions.stores where store = _store);
end $$;`;

/** The statements that create the schema, as the manual shows them. */
export const STEP_ROWS_SCHEMA: string = TABLES + REQUIRE_RESULT + PUT;

const quoted = (text: string) => `'${text.replaceAll("'", "''")}'`;

/** One statement that creates the schema. It has no `$`, which some libraries rewrite. */
export function createStepRowsSql(): string {
  return `do ${quoted(`begin
    set local lock_timeout = '1s';
    perform pg_advisory_xact_lock(hashtext('etask_transactions'));
    ${STEP_ROWS_SCHEMA.replace(/\$\$([^$]*)\$\$/g, (_, body) => quoted(body))}
    exception when duplicate_table or unique_violation then null;
  end`)}`;
}
