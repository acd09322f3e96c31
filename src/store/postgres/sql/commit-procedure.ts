/**
 * # The SQL procedure `commit`
 *
 * 1. It applies the parts, by the fast path (`small-commit.ts`) or the function `apply`.
 * 2. It checks that this is the server which the client expects.
 * 3. It builds the notification, with the client's encrypted list of keys (the *hint*, `hints.ts`).
 * 4. It publishes the revision (`publishing.ts`): in the same transaction if no other writer is
 *    active, and otherwise after it has released the lock.
 *
 * It returns `judged`, the revision at which the guards were checked, the new `revision`, the parts
 * that were `refused`, and their `reads`. Its parameters are parallel arrays, in which `*_parts`
 * gives each item's part. compat(data): an upgrade cannot add parameters, so further arguments are
 * encoded in ways that its older versions ignore:
 *
 *     first in `read_keys`, as part -1           the hint
 *     second in `read_keys`, as part -1 or -3    the hint's seal; -3 also asks for its versions
 *     last in `read_keys`, as part -2            the expected server
 *     guards at subscripts below 1               copies of other guards (`../guard-order.ts`)
 *
 * `s` is the quoted schema. Assigning to `unused` calls a function more cheaply than PERFORM.
 */
import { COMMIT_PARTS_MAX } from "../../limits.ts";
import { holdsSql, requireLeasesSql } from "./commit-rules.ts";
import { FUNCTION_SETTINGS, lockKey, packed, RAISED, READ_COMMITTED } from "./common.ts";
import { HINT_PART, HINT_SEAL, HINTED_PAYLOAD, WANTS_VERSIONS } from "./hints.ts";
import { publishAloneSql, requireFlushSql } from "./publishing.ts";
import { SMALL_WRITES_MAX, smallCommitSql } from "./small-commit.ts";

/** The part number of the expected server; compat(data). */
export const SERVER_PART = -2;

/**
 * Most bytes that the refused parts of a large commit may read. They are read under the lock, and
 * sent as one text. Commits of up to {@link COMMIT_PARTS_MAX} parts are exempt, as on every store.
 */
const READ_BYTES_MAX = 32 * 1_048_576;

const COMMIT_PARAMETERS = `
  guard_parts int[], guard_keys bytea[], guard_kinds int[], guard_revisions bigint[],
  read_parts int[], read_keys bytea[],
  write_parts int[], write_keys bytea[], write_values bytea[], write_leases bigint[]`;
const COMMIT_ARGUMENTS = `guard_parts, guard_keys, guard_kinds, guard_revisions,
    read_parts, read_keys, write_parts, write_keys, write_values, write_leases`;

/** The procedure. Watches listen to `channel`. */
export function commitSql(s: string, channel: string): string {
  // The previous revision may still wait for its flush, although its writer has released the lock.
  const isAlone = `is_free and coalesce(published, ${s}.durable_revision()) = judged`;
  const notify = `unused := pg_notify('${channel}', payload);`;
  // The fast path sets `revision` if it has applied the commit, or `judged` if a guard has failed.
  const applyInGeneral = `if revision is null then
    if judged is null then
      outcome := ${s}.apply(${COMMIT_ARGUMENTS});
      judged := outcome.judged;
      took_in := outcome.took_in;
    else outcome := ${s}.apply_refused(judged, ${COMMIT_ARGUMENTS});
    end if;
    revision := outcome.revision;
    refused := outcome.refused;
    reads := outcome.reads;
    -- Without a refused part there are no reads, so their column is free for the versions.
    if ${WANTS_VERSIONS} and refused is null and not took_in then
      reads := ${s}.hinted_versions(revision, write_keys, ${HINT_SEAL});
    end if;
  end if;`;
  const buildPayload = `payload := case when read_parts[1] = ${HINT_PART} and revision > judged and not took_in
    then ${HINTED_PAYLOAD}
    else revision::text end;
  if refused is null and reads is not null then payload := payload || ' ' || reads; end if;`;
  const publishIfAlone = `if revision > judged and cardinality(write_keys) <= ${SMALL_WRITES_MAX}
    and current_setting('synchronous_standby_names') = '' then
    ${publishAloneSql(s, isAlone, "revision", `${notify} commit; return;`)}
  end if;`;
  // `took_in`: rows of the inbox were moved, which needs the lock until they are durable. With
  // synchronous replicas, even a commit that wrote nothing waits for a row of its own.
  const publishAfterUnlock = `if not took_in then
    unused := set_config('synchronous_commit', 'off', true);
    commit and chain;
  end if;
  is_new := revision > ${s}.durable_revision();
  if is_new or current_setting('synchronous_standby_names') <> '' then
    ${requireFlushSql(s)}
    insert into ${s}.durable values (revision);
    commit;
  end if;
  if is_new or revision > judged then ${notify} end if;`;
  return `
create or replace procedure ${s}.commit(${COMMIT_PARAMETERS},
  out judged bigint, out revision bigint, out refused int[], out reads text
) language plpgsql as $$
declare
  expected_server bytea := case when read_parts[cardinality(read_parts)] = ${SERVER_PART}
    then read_keys[cardinality(read_keys)] end;
  is_free boolean; published bigint; outcome record; took_in boolean := false;
  is_new boolean; payload text; unused text;
begin
  ${READ_COMMITTED}
  is_free := pg_try_advisory_xact_lock(${lockKey(s)});
  ${smallCommitSql(s)}
  ${applyInGeneral}
  -- After the writes, which it rolls back: a restored schema may take our name at any moment.
  if expected_server <> convert_to(${s}.server(), 'UTF8') then
    raise 'other server' using errcode = '${RAISED.otherServer}';
  end if;
  -- Deposits that were taken in have revisions of their own, which the hint does not cover.
  ${buildPayload}
  ${publishIfAlone}
  ${publishAfterUnlock}
end $$;
`;
}

/**
 * The general path. `write_if` tries all parts at once. Only if a guard fails are the parts told
 * apart. *Deposits* are writes that users' transactions have left in `inbox` (`inbox.ts`).
 */
export function applySql(s: string): string {
  return `
-- Takes the lock, and applies a commit. Deposits for the keys of guards come first: they are older.
-- Guards with a subscript below 1 repeat others, so they matter only if a guard fails.
create or replace function ${s}.apply(${COMMIT_PARAMETERS},
  out judged bigint, out revision bigint, out refused int[], out reads text, out took_in boolean
) language plpgsql ${FUNCTION_SETTINGS} as $$
declare lost bigint; deposited bytea; more boolean;
begin
  judged := ${s}.lock();
  select key into deposited from ${s}.inbox where key = any(guard_keys[1:]);
  took_in := found;
  if took_in then
    for deposited in select key from ${s}.inbox where key = any(guard_keys) loop
      loop
        select * into judged, more
        from ${s}.take_in(judged, deposited, deposited || decode('00', 'hex'));
        exit when not more;
      end loop;
    end loop;
  end if;
  revision := ${s}.write_if(judged, guard_keys[1:], guard_kinds[1:], guard_revisions[1:],
    write_keys, write_values, write_leases);
  if revision is null then ${writeUnrefusedSql(s)} end if;
  ${requireLeasesSql(s)}
end $$;

-- The same for a caller that has the lock and the newest revision, and knows that a guard fails.
create or replace function ${s}.apply_refused(judged bigint, ${COMMIT_PARAMETERS},
  out revision bigint, out refused int[], out reads text
) language plpgsql as $$
declare lost bigint;
begin
  ${writeUnrefusedSql(s)}
  ${requireLeasesSql(s)}
end $$;
`;
}

/** PL/pgSQL that finds the refused parts of a commit, reads for them, and writes the others. */
function writeUnrefusedSql(s: string): string {
  return `
    select array_agg(distinct g.part) into refused
    from (select unnest(guard_parts) as part, unnest(guard_keys) as key,
        unnest(guard_kinds) as kind, unnest(guard_revisions) as number) g
      left join lateral (select created, modified from ${s}.entries where key = g.key offset 0) e
        on true
    where not ${holdsSql("g.kind", "g.number", "e")};
    read_keys := array(
      select r.key from unnest(read_parts, read_keys) r(part, key) where r.part = any(refused));
    if write_parts[cardinality(write_parts)] >= ${COMMIT_PARTS_MAX} and ${READ_BYTES_MAX} <
      (select sum(length(e.value)) from ${s}.entries e where e.key = any(read_keys)) then
      raise 'the commit reads too much' using errcode = '${RAISED.readsTooMuch}';
    end if;
    select encode(string_agg(${packed("e")}, ''), 'hex') into reads
    from ${s}.entries e where e.key = any(read_keys);
    select array_agg(w.key), array_agg(w.value), array_agg(w.lease)
    into write_keys, write_values, write_leases
    from unnest(write_parts, write_keys, write_values, write_leases) w(part, key, value, lease)
    where w.part <> all(refused);
    revision := ${s}.write(judged, write_keys, write_values, write_leases);`;
}
