/**
 * # SQL that stores a large value only once
 *
 * Normally a commit writes each entry twice: to the table `entries`, which has the current state,
 * and to the table `log`, which has the history. For a large value, the log gets a *reference*
 * instead: the entry with an empty value and a negated version. The value stays in its row of
 * `entries`.
 *
 * When that entry is overwritten or deleted, the log still needs the value. So the row is not
 * deleted but *archived*: it gets a key above all valid keys. PostgreSQL stores a large value
 * outside its row, so this update does not write the value again. Compaction deletes archived rows
 * together with the log.
 *
 * All parameters are SQL text: `s` is the quoted schema, and `e` a row of the type `entries`.
 */

/** From this size on, PostgreSQL moves a value out of its row unless it compresses well. */
export const LARGE_BYTES = 2_048;

/** The expression for the byte 0x7f, which sorts after all valid keys. */
export const KEYS_END = "decode('7f', 'hex')";

/** The expression for a reference to the entry `e`. */
export function referenceTo(s: string, e: string): string {
  return `row(${e}.key, '', ${e}.created, ${e}.modified, -${e}.version, ${e}.lease)::${s}.entries`;
}

/** The expression for the entry `e` as the log holds it. */
export function loggedAs(s: string, e: string): string {
  return `case when length(${e}.value) >= ${LARGE_BYTES} then ${referenceTo(s, e)} else ${e} end`;
}

/** The columns of the entry `e` of the log, with its value even if `e` is a reference. */
export function resolvedColumns(s: string, e: string): string {
  const value = `case when ${e}.version >= 0 then ${e}.value else (
      select v.value from ${s}.entries v
      where v.key = any(array[${e}.key, ${archivedKey(e)}]) and v.modified = ${e}.modified
    ) end`;
  return columnsWith(value, e);
}

/** The columns of the entry or reference `e`, with the expression `value` as its value. */
export function columnsWith(value: string, e: string): string {
  return `${e}.key, ${value} as value, ${e}.created, ${e}.modified,
    abs(${e}.version) as version, ${e}.lease`;
}

/**
 * Archives the rows at `keys`, which `revision` replaces. The negated revision goes into the column
 * `lease`, whose index then lets compaction find the rows.
 */
export function archiveSql(s: string, keys: string, revision: string): string {
  return `update ${s}.entries a set key = ${archivedKey("a")}, lease = -(${revision})
    where a.key = any(${keys});`;
}

function archivedKey(e: string): string {
  return `${KEYS_END} || decode(${e}.modified::text || '/', 'escape') || ${e}.key`;
}
