/**
 * # The fast path of the SQL procedure `commit`
 *
 * At an ordinary rate, a server process wakes up for one commit, with cold caches. The cost then
 * depends on the number of queries and functions that it runs, not on the number of rows. So the
 * procedure (`commit-procedure.ts`) begins with the block of this file, which calls no function of
 * ours. The block shares these variables with the procedure:
 *
 * - It reads the parameters, `expected_server`, and `is_free`: whether the lock is held already.
 * - It sets `judged`, the newest revision before the commit, and `revision`, the one after it.
 * - It sets `published`, the newest durable revision, and `reads`, which returns the versions
 *   of the written entries if the client has asked for them (`hints.ts`).
 *
 * If it exits without setting `revision`, it has written nothing, and the general path follows. A
 * lock that was taken stays held. `judged` is then set only if a guard has failed.
 */
import {
  entryAfter,
  hasEffect,
  holdsSql,
  insertRevisionSql,
  loggedBytes,
  requireLeasesSql,
} from "./commit-rules.ts";
import { lockKey, newestIn, TRANSACTION_SETTINGS } from "./common.ts";
import { HINT_SEAL, versionsSql, WANTS_VERSIONS } from "./hints.ts";
import { archiveSql, LARGE_BYTES, loggedAs } from "./large-values.ts";
import { MARKER_TABLE } from "./tables.ts";

/** A commit with more writes is a batch: others are likely to follow while it is flushed. */
export const SMALL_WRITES_MAX = 16;
/** The block searches an array for each guard, which is slow for many. */
const SMALL_GUARDS_MAX = 32;

/** The block, for the quoted schema `s`. It trusts `expected_server`, which is verified later. */
export function smallCommitSql(s: string): string {
  const write = { key: "write_keys[i]", value: "write_values[i]", lease: "write_leases[i]" };
  const hinted = { head: "revision", written: "written", keys: "write_keys", seal: HINT_SEAL };
  // Null unless the expected server has written last, and no guarded key has a write in `inbox`.
  const newestIfUsable = `(select ${newestIn(`${s}.log`)} from ${s}.${MARKER_TABLE} m
        where m.server = convert_from(expected_server, 'UTF8')
          and not exists (select from ${s}.inbox where key = any(guard_keys)))`;
  const checkGuards = `for i in 1..coalesce(array_upper(guard_keys, 1), 0) loop
      e := known[array_position(known_keys, guard_keys[i])];
      exit small when not ${holdsSql("guard_kinds[i]", "guard_revisions[i]", "e")};
    end loop;`;
  // `archived` gets the keys of replaced large values, which the log still needs.
  const collectChanges = `for i in 1..cardinality(write_keys) loop
      e := known[array_position(known_keys, write_keys[i])];
      bytes := coalesce(bytes, 0) + ${loggedBytes(write)};
      continue when not ${hasEffect(write, "e")};
      written := written || ${entryAfter(s, write, "e", "judged")};
      if length(write_values[i]) >= ${LARGE_BYTES} then has_large := true; end if;
      continue when e.key is null;
      replaced := replaced || e;
      if e.version < 0 then archived := archived || e.key; end if;
    end loop;`;
  // Takes the lock, reads all affected entries into `known`, checks the guards, and writes.
  return `<<small>> declare
    known ${s}.entries[]; known_keys bytea[]; e ${s}.entries;
    written ${s}.entries[]; replaced ${s}.entries[]; bytes int;
    archived bytea[]; has_large boolean; lost bigint;
  begin
    exit small when (cardinality(write_keys) <= ${SMALL_WRITES_MAX}
      and cardinality(guard_keys) <= ${SMALL_GUARDS_MAX}) is not true;
    ${TRANSACTION_SETTINGS}
    if not is_free then unused := pg_advisory_xact_lock(${lockKey(s)}); end if;

    -- A large value is not read: its entry is known as a reference, with a negated version.
    select array_agg(o.key), array_agg(${loggedAs(s, "o")}),
      ${newestIfUsable},
      ${newestIn(`${s}.durable`)}
    into known_keys, known, judged, published
    from ${s}.entries o where o.key = any(guard_keys || write_keys);
    exit small when judged is null;

    ${checkGuards}

    ${collectChanges}
    revision := case when written is null then judged else judged + 1 end;
    exit small when written is null;

    if archived is not null then ${archiveSql(s, "archived", "revision")} end if;
    if replaced is not null then delete from ${s}.entries where key = any(write_keys); end if;
    ${insertRevisionSql(s, "judged")}
    ${requireLeasesSql(s)}
    if ${WANTS_VERSIONS} then ${versionsSql("reads", hinted)} end if;
  end;`;
}
