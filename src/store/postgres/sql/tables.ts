/**
 * The tables of a PostgreSQL store. `entries` has the current key-value pairs, `log` the history by
 * revision, `durable` the revisions that are safely on disk, `leases` the leases, and `inbox` the
 * writes that the application's transactions have left. The marker table identifies the schema.
 */

/** Version of the tables. A release refuses any other, so raising it ends rolling deploys. */
export const TABLES_VERSION = 1;

/** The version of a second marker row, which closes the target of a copy; see `copy-target.ts`. */
export const COPY_VERSION = 1_000;

/** Marks a schema as ours. Its row has the tables' version, and the server that wrote last. */
export const MARKER_TABLE = "etask_store";

/** A table that inherits from `inbox` and also records each row's transaction; see `inbox.ts`. */
export const INDEXED_INBOX = "etask_inbox";

/** The tables of every release; a role needs to read and write each of them. */
export const TABLES: readonly string[] = [
  MARKER_TABLE,
  "entries",
  "log",
  "durable",
  "leases",
  "inbox",
];

/** {@link TABLES}, and those that this release adds. */
export const ALL_TABLES: readonly string[] = [...TABLES, INDEXED_INBOX];

/**
 * Storage options for tables whose rows come and go all the time: vacuum starts after few dead
 * rows, and runs at full speed. The threshold for analyzing is raised, because by default an idle
 * store would be analyzed every few minutes, which writes WAL.
 */
export const EAGER_VACUUM = `with (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 1000,
  autovacuum_vacuum_cost_delay = 0, vacuum_truncate = off, autovacuum_analyze_threshold = 1000)`;

/** The tables of the quoted schema `s`. They know nothing of tasks. */
export function tablesSql(s: string): string {
  return `
-- "server" is where the last revision was written, see server().
create table ${s}.${MARKER_TABLE} (version int primary key, server text not null);

-- The current entries. Keys are bytes, because collations would reorder text.
create table ${s}.entries (
  key bytea primary key,
  value bytea,
  created bigint not null,
  modified bigint not null,
  version bigint not null,
  lease bigint
) ${EAGER_VACUUM};
create index on ${s}.entries (lease) where lease is not null;

-- One row for each revision: what it wrote (no value: deleted), and what that replaced.
create table ${s}.log (
  revision bigint primary key,
  bytes int not null default 0,
  written ${s}.entries[] not null default '{}',
  replaced ${s}.entries[] not null default '{}'
) ${EAGER_VACUUM};

-- The highest row says up to which revision no crash can undo anything.
create table ${s}.durable (revision bigint not null) ${EAGER_VACUUM};
create index on ${s}.durable (revision);
alter table ${s}.durable replica identity full;

-- Renewals would have it analyzed every minute, and no plan needs its statistics.
create table ${s}.leases (
  id bigint primary key,
  ttl interval not null,
  expires timestamptz not null
) with (fillfactor = 50, autovacuum_analyze_threshold = 100000);

-- What transactions of the application have left.
create table ${s}.inbox (
  key bytea,
  refused_key bytea,
  value bytea not null,
  other_keys bytea[] not null,
  other_values bytea[] not null,
  primary key (key, refused_key)
) ${EAGER_VACUUM};
create index on ${s}.inbox ((other_keys[1]));

do $$ begin
  alter table ${s}.log alter written set compression lz4, alter replaced set compression lz4;
  alter table ${s}.entries alter value set compression lz4;
  alter table ${s}.inbox alter value set compression lz4;
exception when feature_not_supported then
  -- The server's other method costs more time than it saves.
  alter table ${s}.log alter written set storage external, alter replaced set storage external;
end $$;
`;
}

/**
 * PL/pgSQL that inserts the first rows of a store, at revision 0, if its tables are empty: new,
 * truncated, or from a dump without data. If the marker table has no index yet, a dump is still
 * being loaded, and nothing is inserted.
 */
export function firstRowsSql(s: string): string {
  return `
  if not exists (select from ${s}.${MARKER_TABLE}) and not exists (select from ${s}.entries)
    and not exists (select from ${s}.log) and not exists (select from ${s}.durable)
    and exists (select from pg_index where indrelid = '${s}.${MARKER_TABLE}'::regclass) then
    insert into ${s}.${MARKER_TABLE} values (${TABLES_VERSION}, '') on conflict do nothing;
    if found then
      insert into ${s}.log values (0);
      insert into ${s}.durable values (0);
    end if;
  end if;`;
}
