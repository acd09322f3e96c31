/**
 * SQL fragments for checking guards and applying writes. The fast path of a commit
 * (`small-commit.ts`) and the general one are both built from them, so that they behave alike.
 *
 * All parameters are SQL text: `s` is the quoted schema, `e` a row of the table `entries`, and
 * `head` the newest revision before the commit. An entry with a large value is logged without it,
 * and with a negated version (`large-values.ts`).
 */
import { RAISED } from "./common.ts";
import { loggedAs } from "./large-values.ts";

/**
 * The condition that a guard holds for the entry `e`, whose fields are null if it is absent. `kind`
 * is 0 (the key is absent), 1 (present), 2 (last modified at `revision`) or 3 (created at
 * `revision`).
 */
export function holdsSql(kind: string, revision: string, e: string): string {
  return `(case ${kind} when 0 then ${e}.created is null when 1 then ${e}.created is not null
      when 2 then ${e}.modified = ${revision} else ${e}.created = ${revision} end is true)`;
}

/** The expressions for a write. Without a value, it is a deletion. */
type WriteSql = Readonly<Record<"key" | "value" | "lease", string>>;

/** The condition that a write has an effect: all do, except the deletion of an absent key. */
export function hasEffect({ value }: WriteSql, e: string): string {
  return `(${value} is not null or ${e}.key is not null)`;
}

/** The expression for the new entry when `write` replaces `e`, at the revision `head + 1`. */
export function entryAfter(s: string, write: WriteSql, e: string, head: string): string {
  return `row(${write.key}, ${write.value}, coalesce(${e}.created, ${head} + 1), ${head} + 1,
      coalesce(abs(${e}.version), 0) + 1, ${write.lease})::${s}.entries`;
}

/** The expression for what a write adds to the `bytes` of its revision. */
export function loggedBytes({ key, value }: WriteSql): string {
  return `length(${key}) + coalesce(length(${value}), 0)`;
}

/**
 * PL/pgSQL that inserts the entries of the revision after `head`, and its row of the log. It needs
 * the variables `written`, `replaced`, `bytes` and `has_large`.
 */
export function insertRevisionSql(s: string, head: string): string {
  return `insert into ${s}.entries select * from unnest(written) w where w.value is not null;
  if has_large then written := array(select ${loggedAs(s, "w")} from unnest(written) w); end if;
  insert into ${s}.log values (${head} + 1, bytes, written, coalesce(replaced, '{}'));`;
}

/** PL/pgSQL that fails unless all of `write_leases` exist. It needs the variable `lost`. */
export function requireLeasesSql(s: string): string {
  return `if array_remove(write_leases, null) <> '{}' then
    select w.lease into lost from unnest(array_remove(write_leases, null)) w(lease)
    where (select l.id from ${s}.leases l where l.id = w.lease) is null limit 1;
    if found then raise 'lease lost' using errcode = '${RAISED.leaseLost}', detail = lost; end if;
  end if;`;
}
