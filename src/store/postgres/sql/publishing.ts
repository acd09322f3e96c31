/**
 * The SQL that *publishes* a written revision: it waits until no crash can undo the revision,
 * inserts it into the table `durable`, and notifies the watches. `writing.ts` has the reasons.
 *
 * `s` is the quoted schema. Assigning to `unused` calls a function more cheaply than PERFORM.
 */
import { FUNCTION_SETTINGS, newestIn } from "./common.ts";

/** For this long after meeting another writer, a connection expects to meet more. */
const CONTENDED_MS = 30;

/** The condition that the current transaction will wait for the disk and the replicas. */
const WAITS_FOR_FLUSH = "current_setting('synchronous_commit') in ('on', 'remote_apply')";

/** PL/pgSQL that calls `require_flush`, unless the session has its settings already. */
export function requireFlushSql(s: string): string {
  return `if not (${WAITS_FOR_FLUSH} and current_setting('client_min_messages') = 'warning') then
      unused := ${s}.require_flush();
    end if;`;
}

/**
 * PL/pgSQL that marks `head` as durable in the transaction that has written it, and runs `then`.
 * That keeps the writers' lock over the flush. So it is done only if the condition `isAlone` holds,
 * and has not failed on this connection in the last {@link CONTENDED_MS}.
 */
export function publishAloneSql(s: string, isAlone: string, head: string, then: string): string {
  const nowMs = "(date_part('epoch', clock_timestamp()) * 1000)::bigint";
  const contendedAt = "nullif(current_setting('etask.contended_at', true), '')::bigint";
  return `if (${isAlone}) is not true then
      unused := set_config('etask.contended_at', ${nowMs}::text, false);
    elsif (abs(${nowMs} - ${contendedAt}) < ${CONTENDED_MS}) is not true then
      ${requireFlushSql(s)}
      insert into ${s}.durable values (${head});
      ${then}
    end if;`;
}

/** The type `untimed`, and the functions that publish. Watches listen to `channel`. */
export function durabilitySql(s: string, channel: string): string {
  return `
-- A parameter of this type switches statement_timeout off for its statement, also behind a pooler.
-- A procedure cannot do that, because its timer is running by then. But parameters are checked
-- before a statement is executed, and in between the server reads the setting once more.
do $$ begin
  create domain ${s}.untimed as bigint check (set_config('statement_timeout', '0', true) = '0');
exception when duplicate_object then null;
end $$;

create or replace function ${s}.durable_revision() returns bigint
language plpgsql stable ${FUNCTION_SETTINGS} as $$
begin return ${newestIn(`${s}.durable`)}; end $$;

-- Makes the current transaction wait for the disk and the replicas, and warn if that is cancelled,
-- whatever the role's settings are.
create or replace function ${s}.require_flush() returns text language plpgsql as $$
begin
  return set_config('client_min_messages', 'warning', true) ||
    case when not ${WAITS_FOR_FLUSH} then set_config('synchronous_commit', 'on', true) end;
end $$;

-- Returns when "head" and the current transaction are durable, and tells the watches.
create or replace procedure ${s}.publish(head bigint) language plpgsql as $$
declare unused text;
begin
  if head <= ${s}.durable_revision() then return; end if;
  unused := ${s}.require_flush();
  insert into ${s}.durable values (head);
  commit;
  unused := pg_notify('${channel}', head::text);
end $$;
`;
}
