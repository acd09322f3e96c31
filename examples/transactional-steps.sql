-- The schema for `ctx.transaction`, if your role may not create it itself. Run this as an
-- administrator, with your role in place of `shop`. See docs/guides/transactional-steps.md.
create schema if not exists etask_transactions;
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
create index on etask_transactions.steps (store, check_at);
create function etask_transactions.require_result() returns trigger language plpgsql as $$
begin
  if current_setting('etask.step', true) = new.id::text then
    raise 'A step cannot commit without its result' using errcode = 'ETS01';
  end if;
  return null;
end $$;
create constraint trigger require_result after insert or update on etask_transactions.steps
  initially deferred for each row when (new.state = 'open')
  execute function etask_transactions.require_result();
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
end $$;
GRANT USAGE ON SCHEMA etask_transactions TO shop;
GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA etask_transactions TO shop;
