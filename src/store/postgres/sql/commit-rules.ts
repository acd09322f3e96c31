/** The rules that both ways to write a commit follow: `small-commit.ts` and `writing.ts`. */
import { RAISED } from "./common.ts";

/**
 * The condition that a guard holds for the entry `e`, whose fields are null if it is absent. The
 * kinds of guards are: absent, present, unchanged, created.
 */
export function holds(kind: string, revision: string, e: string): string {
  return `(case ${kind} when 0 then ${e}.created is null when 1 then ${e}.created is not null
      when 2 then ${e}.modified = ${revision} else ${e}.created = ${revision} end is true)`;
}

/** The expressions for a write. Without a value, it is a deletion. */
export interface WriteSql {
  readonly key: string;
  readonly value: string;
  readonly lease: string;
}

/** The condition that a write changes the entry `e`. */
export function changes({ value }: WriteSql, e: string): string {
  return `(${value} is not null or ${e}.key is not null)`;
}

/** The expression for what a write makes of the entry `e`, in the revision after `head`. */
export function entryAfter(s: string, write: WriteSql, e: string, head: string): string {
  return `row(${write.key}, ${write.value}, coalesce(${e}.created, ${head} + 1), ${head} + 1,
      coalesce(${e}.version, 0) + 1, ${write.lease})::${s}.entries`;
}

/** The expression for what a write adds to the `bytes` of its revision. */
export function bytesOf({ key, value }: WriteSql): string {
  return `length(${key}) + coalesce(length(${value}), 0)`;
}

/** PL/pgSQL that fails unless all of `write_leases` exist. It needs the variable `lost`. */
export function requireLeasesSql(s: string): string {
  return `if array_remove(write_leases, null) <> '{}' then
    select w.lease into lost from unnest(array_remove(write_leases, null)) w(lease)
    where (select l.id from ${s}.leases l where l.id = w.lease) is null limit 1;
    if found then raise 'lease lost' using errcode = '${RAISED.leaseLost}', detail = lost; end if;
  end if;`;
}
