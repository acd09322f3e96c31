/**
 * # The views `tasks`, `steps` and `schedules`, which users query with SQL
 *
 * The views parse the JSON records at `task/{id}#spec`, `task/{id}#state` (absent at first),
 * `step/{id}#{step}` and `schedule/{name}`. They repeat in SQL how the TypeScript code reads them,
 * and a test compares the two. They show the *durable* revision, the newest that no crash can undo.
 *
 * - The views read the tables themselves. Through a function, the user would need rights on them.
 * - `offset 0` keeps a subquery from being inlined, which would parse a record for each column.
 * - Ids come from keys, so that a filter on an id applies before anything is parsed. The planner
 *   cannot turn an id back into a key, so the functions `task()` and `task_steps()` do that.
 * - They do not use the index under `by/`. A branch for each state would have to be asked by every
 *   query that names no state, and could not find a task by its id.
 */

import { FUNCTION_SETTINGS } from "./common.ts";
import { resolvedColumns } from "./large-values.ts";
import {
  errorColumn,
  intColumn,
  intervalColumn,
  listColumn,
  parseRecordSql,
  payloadColumn,
  timeColumn,
} from "./view-values.ts";

/** The id in a key under `task/` or `step/`. Users may have an index on this very expression. */
const ID = "split_part(encode(substr(e.key, 6), 'escape'), '#', 1)";

/** Version of the view `tasks`, in its comment. Its columns never change. */
const TASKS_VERSION = 3;

/** The views and their functions. `s` is the quoted schema. */
export function viewsSql(s: string): string {
  return `${parseRecordSql(s)}${tasksSql(s)}${stepsSql(s)}${schedulesSql(s)}${lookupsSql(s)}`;
}

/**
 * The functions that look up one task, or its steps, by key. Their `begin atomic` bodies are parsed
 * at creation, so they survive a rename of the schema, as the views do. Some servers' PL/pgSQL
 * accepts such a body only through EXECUTE.
 */
export function lookupsSql(s: string): string {
  const key = (text: string) => `convert_to(${text}, 'UTF8')`;
  const steps = (start: string, end: string) => `select * from ${s}.steps
  where task_id = $1 and store_key >= ${key(start)} and store_key < ${key(end)}`;
  const options = (rows: number) => `language sql stable rows ${rows} ${FUNCTION_SETTINGS}`;
  // The ranges are a task's step records and its child tasks: "%" sorts after "#", "0" after "/".
  return `execute $lookups$
create function ${s}.task(text) returns setof ${s}.tasks ${options(1)}
begin atomic select * from ${s}.tasks where store_key = ${key("'task/' || $1 || '#spec'")}; end;

create function ${s}.task_steps(text) returns setof ${s}.steps ${options(10)}
begin atomic ${steps("'step/' || $1 || '#'", "'step/' || $1 || '%'")}
  union all ${steps("'task/' || $1 || '/'", "'task/' || $1 || '0'")}; end;
$lookups$;
`;
}

/** The condition that the schema `s` has our view `tasks` from an earlier release; compat(data). */
export function hasOldViewSql(s: string): string {
  return `exists (select from pg_class c join pg_proc p on p.prorettype = c.reltype
    join pg_namespace n on n.oid = c.relnamespace and n.oid = p.pronamespace
    where '"' || n.nspname || '"' = '${s}' and c.relname = 'tasks' and c.relkind = 'v'
      and p.proname = 'task'
      and exists (select from pg_attribute where attrelid = c.oid and attname = 'store_key')
      and coalesce(substring(obj_description(c.oid, 'pg_class') from '^etask ([0-9]{1,9})$')::int,
        1) < ${TASKS_VERSION})`;
}

/**
 * PL/pgSQL that replaces an outdated view `tasks` in place, so that it keeps its grants, its
 * options and the views on top of it. If a transaction is reading the view, the replacement is
 * skipped until a store is next opened. `patience` keeps the former `lock_timeout` meanwhile.
 */
export function replaceViewSql(s: string): string {
  return `if ${hasOldViewSql(s)} then
declare patience text := current_setting('lock_timeout'); options text[];
begin
  perform set_config('lock_timeout', '100ms', true);
  select reloptions into options from pg_class where oid = '${s}.tasks'::regclass;
  ${tasksSql(s).replace("create view", "create or replace view")}
  if options is not null then
    execute format('alter view ${s}.tasks set (%s)', array_to_string(options, ','));
  end if;
  perform set_config('lock_timeout', patience, true);
exception when lock_not_available or insufficient_privilege then null;
end;
end if;
`;
}

/** The view `tasks`: a row for each spec. `stored` is the unparsed state, or null at first. */
function tasksSql(s: string): string {
  const progress = `${s}.parse_record(${valueAt(s, `'task/' || ${ID} || '#progress'`)})`;
  // When a waiting task is due, as in `task/read/summary.ts`. An `asleep` task waits for one of its
  // steps, and a `deferred` one for other tasks. One that `calls` an agent has no such time.
  const due = `case when state#>'{asleep,until}' is not null
      then greatest(state#>'{asleep,until}', state->'dueAt')
    when state->'asleep' is not null then null
    when state#>'{deferred,checkAt}' = state->'dueAt' then state#>'{deferred,dueAt}'
    else state->'dueAt' end`;
  // A workflow that waits in memory notes in its progress until when, and in which attempt.
  const dueWhileRunning = `(select ${timeColumn("awake->'until'")}
      from (select ${progress}->'awake' as awake offset 0) p
      where awake->'takenAt' = state->'takenAt')`;
  const isNotAcceptedByAgent = "state->'refused' > '0' and state->'attempt' = '0'";
  // Of several writes for one new key, the store will apply the one with the lowest `refused_key`.
  const inboxEntries = `select key, value from ${s}.inbox i
  where not exists (select from ${s}.entries where key = i.key)
    and not exists (select from ${s}.inbox where key = i.key and refused_key < i.refused_key)`;
  // In the subquery of each task, the planner would count this once per task. That makes it compile
  // the query (JIT), which takes longer than running it.
  const replacedStates = `(${replacedValues(s)} where g.key like '%#state') undurable(states)`;
  const stored = valueAt(s, `'task/' || ${ID} || '#state'`, "undurable.states");
  return `
create view ${s}.tasks as select ${ID} as id, spec->>'name' as name,
  coalesce(state->>'queue', spec->>'queue') as queue,
  -- Without "spec", so that a count by state parses only one record of each task.
  case when stored is not null then state->>'state'
    else case ${s}.parse_record(e.value) ? 'dueAt'
      when true then 'scheduled' when false then 'pending' end end as state,
  ${intColumn("coalesce(state->'priority', spec->'priority')")} as priority,
  case when stored is null then 0 else ${intColumn("state->'attempt'")} end as attempt,
  ${listColumn("spec->'tags'")} as tags,
  spec#>>'{parent,id}' as parent, spec#>>'{schedule,name}' as schedule,
  state->>'worker' as worker,
  ${timeColumn("spec->'createdAt'")} as created_at,
  case when stored is null then ${timeColumn("spec->'dueAt'")}
    when state->>'state' = 'running' then ${dueWhileRunning}
    when state->'calls' is null then ${timeColumn(due)} end as due_at,
  case when (${isNotAcceptedByAgent}) is not true
    then ${timeColumn("state->'takenAt'")} end as started_at,
  case when state->>'state' not in ('pending', 'scheduled', 'running')
    then ${timeColumn("state->'at'")} end as finished_at,
  ${timeColumn("spec->'expiresAt'")} as expires_at,
  ${timeColumn("spec->'deadlineAt'")} as deadline_at,
  ${payloadColumn("spec->'input'")} as input,
  ${payloadColumn("state->'result'")} as result,
  ${errorColumn("coalesce(state#>'{asleep,failing,error}', state->'error')")} as error,
  state->>'reason' as reason, e.key as store_key
from ${replacedStates}, (${durableEntries(s)}
  union all ${inboxEntries}) e,
  lateral (select ${s}.parse_record(e.value) as spec, ${s}.parse_record(stored) as state, stored
    from (select ${stored} as stored offset 0) v offset 0) r
where ${under("task")} and e.key like '%#spec';
comment on view ${s}.tasks is 'etask ${TASKS_VERSION}';
`;
}

/**
 * The view `steps`: the records of steps, and the child tasks that are steps, with equal columns.
 *
 * A step that is to run again gets a new key (`task/steps/forgotten-steps.ts`): `pay` becomes
 * `_2_pay` in round 2, and `_2-3_pay` after a manual retry. `own` is the key without that prefix.
 */
function stepsSql(s: string): string {
  const recordAt = (key: string) => `${s}.parse_record(${valueAt(s, key)})`;
  const stepRecords = `select ${ID} as task_id, split_part(encode(e.key, 'escape'), '#', 2) as step_key, step,
    step->>'kind' as kind, case when step->'done' is null then 'open'
      when step->'error' is null then 'done' else 'failed' end as state, null as child_id,
    ${timeColumn("coalesce(step->'firstAt', step->'since', step->'at')")} as started_at,
    case when step->'done' is not null then ${timeColumn("step->'at'")} end as finished_at,
    -- The seed of a callback would give away its token.
    case when not step @> '{"kind": "function", "of": "callback"}'
      then ${payloadColumn("step->'result'")} end as result,
    ${errorColumn("coalesce(step->'error', step->'failure')")} as error, e.key as store_key
  from (${durableEntries(s)}) e, lateral (select ${s}.parse_record(e.value) as step offset 0) r
  where ${under("step")} and step->>'kind' <> 'task'`;

  // A child's id is `{parent}/{step key}`. Those of a map end with a number, such as `.00042`.
  const isNotOfMap = "id !~ '[.][0-9]{5}$'";
  const childTasks = `select left(id, -1 - length(step_key)), step_key, step, 'task',
    case when finished_at is null then 'open'
      when state = 'succeeded' and step->'error' is null then 'done' else 'failed' end,
    id, created_at, finished_at, result, coalesce(${errorColumn("step->'error'")},
      case when finished_at is not null and state <> 'succeeded' then error end), store_key
  from (select *, split_part(id, '/', -1) as step_key from ${s}.tasks where id like '%/%') t,
    lateral (select ${recordAt("'step/' || parent || '#' || step_key")} as step offset 0) r
  where parent is not null and coalesce(step->>'kind' = 'task', ${isNotOfMap})`;

  // The engine keeps records of its own under these two keys.
  const isUsersStep = "own <> '~passed' and not (own = 'chunk' and spec ? 'chunk')";
  // The first round's prefix, `_1_`, is left out of keys.
  const prefix = "concat('_', coalesce(spec->>'round', '1'), '-' || (spec->'forgot'->>own), '_')";
  return `
create view ${s}.steps as select task_id, coalesce(step->>'name', own) as name,
  kind, state, child_id, started_at, finished_at, ${timeColumn("step->'until'")} as due_at,
  result, error, store_key
from (
  ${stepRecords}
  union all
  -- A step that is a task may have no record. The numbered tasks of a map are one step together.
  ${childTasks}
) recorded, lateral (select regexp_replace(step_key, '^_[0-9-]+_', '') as own,
  ${recordAt("'task/' || task_id || '#spec'")} as spec offset 0) r
where spec is not null and ${isUsersStep}
  -- Records under other keys are those of forgotten steps.
  and step_key = concat(nullif(
    ${prefix}, '_1_'), own);
`;
}

function schedulesSql(s: string): string {
  const lastRun = "jsonb_path_query_array(r, '$.runs[*] ? (!exists(@.triggered)).tick')->(-1)";
  return `
create view ${s}.schedules as select encode(substr(e.key, 10), 'escape') as name,
  d->>'task' as task, d->>'queue' as queue, ${intColumn("d->'priority'")} as priority,
  ${listColumn("d->'tags'")} as tags,
  d#>>'{rhythm,cron}' as cron, d#>>'{rhythm,timeZone}' as time_zone,
  ${intervalColumn("d#>'{rhythm,everyMs}'")} as every,
  ${timeColumn("d#>'{rhythm,at}'")} as at, r ? 'paused' as paused,
  case when not r ? 'paused' then ${timeColumn("r->'nextTick'")} end as next_run,
  ${timeColumn(lastRun)} as last_run,
  ${intColumn("r->'fired'")} as fired, ${intColumn("r->'skipped'")} as skipped,
  ${timeColumn("r->'createdAt'")} as created_at,
  ${timeColumn("r->'updatedAt'")} as updated_at,
  ${payloadColumn("d->'input'")} as input
from (${durableEntries(s)}) e, lateral (select r, r->'definition' as d
  from (select ${s}.parse_record(e.value) as r offset 0) parsed) fields
where ${under("schedule")} and d is not null;
`;
}

/** The condition that the key of the entry `e` begins with `{folder}/`; "0" follows "/". */
function under(folder: string): string {
  return `e.key >= '${folder}/' and e.key < '${folder}0'`;
}

function durableRevision(s: string): string {
  return `(select max(revision) from ${s}.durable)`;
}

/** A query for all keys and values as of the durable revision. */
function durableEntries(s: string): string {
  return `select key, value from ${s}.entries where modified <= ${durableRevision(s)}
  union all ${replacedEntries(s)}`;
}

/**
 * A query for the durable entries that a later revision, not yet durable, has replaced. The upper
 * bound on `l.revision` only makes the planner use the index.
 */
function replacedEntries(s: string): string {
  return `select r.key, r.value
    from ${s}.log l, unnest(l.replaced) o, lateral (select ${resolvedColumns(s, "o")}) r
    where l.revision > ${durableRevision(s)} and o.modified <= ${durableRevision(s)}
      and l.revision <= (select max(revision) from ${s}.log)`;
}

/** A query for the replaced entries `g` as one `jsonb` object, with their values in base64. */
function replacedValues(s: string): string {
  return `select jsonb_object_agg(encode(g.key, 'escape'), encode(g.value, 'base64'))
      from (${replacedEntries(s)}) g`;
}

/** The durable value at a key, given as text. Replaced values are collected once for a query. */
function valueAt(s: string, key: string, replaced = `(${replacedValues(s)})`): string {
  return `coalesce((select x.value from ${s}.entries x
    where x.key = convert_to(${key}, 'UTF8') and x.modified <= ${durableRevision(s)}),
    decode(${replaced} ->> (${key}), 'base64'))`;
}
