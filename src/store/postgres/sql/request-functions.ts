/**
 * The functions that applications call in SQL: `enqueue`, `signal_or_start`, `signal` and `cancel`.
 *
 * None of them changes a task itself. Each calls the function `request`, which checks the caller's
 * privileges and the arguments, and inserts the call as JSON into the table `requests`. After the
 * commit, a process of etask carries that *request* out. The checks here only catch common mistakes
 * at once; that process checks everything again (`broker/requests/request-record.ts`).
 */

/** Version of these functions, stored as the SQL comment on `request`. Parameters never change. */
const VERSION = 2;
const BYTES_MAX = 1_048_576;
const DURATION = "^ *([0-9]+([.][0-9]+)? *[mshdw][a-z]*,? *(and +)?)+$";

/** A condition on a value in SQL/JSON path language, and the same in words. */
type Rule = readonly [condition: string, expected: string];

const matching = (pattern: string) => `@.type() == "string" && @ like_regex "${pattern}"`;
const name = (max: number): Rule => [
  matching(`^[A-Za-z0-9_][A-Za-z0-9_.-]{0,${max - 1}}$`),
  `1 to ${max} characters (ASCII letters, digits and _ . -)`,
];
const id = (max: number, end = ""): Rule => [
  matching(`^[A-Za-z0-9][A-Za-z0-9._:@/-]{0,${max - 1}}${end}$`),
  `1 to ${max} characters (ASCII letters, digits and . _ : @ / -)`,
];
const duration = (at: string) => `(${at} >= 0 || ${at} like_regex "${DURATION}" flag "i")`;
/** The rule for an option that has a key and a duration in its member `time`. */
const keyed = (time: string): Rule => [
  `@.key.type() == "string" && ${duration(`@.${time}`)}`,
  `an object such as {"key": "a", "${time}": "5s"}`,
];

/** The rules, by the comma-separated names of the arguments and options to which they apply. */
const RULES: Readonly<Record<string, Rule>> = {
  name: name(100),
  queue: name(64),
  id: id(200, "(?<!/)"),
  idPrefix: id(150),
  signal: [matching("^[A-Za-z0-9][A-Za-z0-9 ._:@-]{0,99}$"), "a name of 1 to 100 characters"],
  priority: ["@ >= 0 && @ <= 9 && @ == @.floor()", "an integer from 0 to 9"],
  tags: ['@.size() <= 8 && !exists(@[*] ? (@.type() != "string"))', "a list of up to 8 strings"],
  unique: [
    '@.type() == "string" || @ == false || @.key.type() == "string"',
    'a string, {"key": a string}, or false',
  ],
  throttle: keyed("per"),
  debounce: keyed("wait"),
  "in,expiresIn,totalTimeout,warnAfter,grace": [duration("@"), 'a duration such as "5m"'],
  "by,reason,signalId": ['@.type() == "string"', "a string"],
  "preempt,atMostOnce,whileDrained,allowPlain": ['@.type() == "boolean"', "true or false"],
  "options,headers,retry": ['@.type() == "object"', "an object"],
};

/**
 * The options for starting a task. The store layer may not import code about tasks, so this repeats
 * `OPTION_TABLE`. `test/system/options/` compares the two.
 */
const START_OPTIONS =
  "queue,priority,headers,tags,totalTimeout,warnAfter,when,preempt,atMostOnce,whileDrained," +
  "timeout,retry,retention,expiresIn,unique,limit,id,in,at,expiresAt,allowPlain";
/** Pairs of options that cannot be combined. */
const EXCLUSIVE_PAIRS =
  "{{id,idPrefix},{in,at},{expiresIn,expiresAt},{unique,throttle},{unique,debounce}," +
  "{throttle,debounce},{debounce,id},{debounce,in},{debounce,at},{debounce,expiresAt}}";

const AS_OWNER = "language sql security definer set search_path = pg_catalog, pg_temp";
const INVALID = "using errcode = 'invalid_parameter_value'";

/** The functions that users call. They run as their owner, and so let a role change tasks. */
export const USER_FUNCTIONS: readonly string[] = ["enqueue", "signal_or_start", "signal", "cancel"];

/**
 * The functions in the quoted schema `s`. Those that users call have SQL-standard bodies (`return
 * …`), which PostgreSQL keeps valid when the schema is renamed. So each can pass its schema's
 * present name to `request`, which detects a rename.
 */
export function requestFunctionsSql(s: string): string {
  // Qualified, because such a body is resolved with the search_path of whoever installs it.
  const object = "pg_catalog.jsonb_build_object";
  const byId = `${object}('id', id)`;
  const op = (operation: string) => `'${operation} ' || '${s}'::regnamespace::text`;
  return `${requestIdSql(s)}${requestSql(s)}
create function ${s}.enqueue(name text, input jsonb = null, options jsonb = null)
returns text ${AS_OWNER}
  return ${s}.request(${op("enqueue")}, ${object}('name', name,
    'id', coalesce(options->>'id', pg_catalog.concat(options->>'idPrefix', ${s}.request_id()))),
    input, null, options, '{${START_OPTIONS},idPrefix,throttle,debounce}');

create function ${s}.signal_or_start(name text, input jsonb, signal text, value jsonb,
  options jsonb) returns text ${AS_OWNER}
  return ${s}.request(${op("signalOrStart")},
    ${object}('name', name, 'id', options->'id', 'signal', signal),
    input, value, options, '{${START_OPTIONS},signalId}');

create function ${s}.signal(id text, signal text, value jsonb = null, options jsonb = null)
returns text ${AS_OWNER}
  return ${s}.request(${op("signal")}, ${object}('id', id, 'signal', signal),
    null, value, options, '{id,by,reason}');

create function ${s}.cancel(id text, options jsonb = null) returns text ${AS_OWNER}
  return ${s}.request(${op("cancel")}, ${byId}, null, null, options, '{by,reason,grace}');
`;
}

/** The condition that the schema `s` has these functions from an earlier release; compat(data). */
export function hasOldRequestFunctionsSql(s: string): string {
  return `exists (select from pg_proc p join pg_namespace n on n.oid = p.pronamespace
    where '"' || n.nspname || '"' = '${s}' and p.proname = 'request'
      and strpos(p.prosrc, '.leave_request(case') > 0
      and coalesce(substring(obj_description(p.oid, 'pg_proc') from '^etask ([0-9]{1,9})$')::int,
        1) < ${VERSION})`;
}

/** The condition that the grant `a` is to a role of the caller. The grantee 0 is PUBLIC. */
const IS_GRANTED_TO_CALLER = "a.grantee <> 0 and pg_has_role(caller, a.grantee, 'usage')";

/**
 * The part of `request` that refuses a call if the schema was renamed, or if the caller may execute
 * the function only through a grant to PUBLIC, as after a restore without grants. It borrows the
 * variable `field` for the function's name.
 */
function checkCallerSql(s: string): string {
  return `
  if called_schema::regnamespace::oid <> coalesce(to_regnamespace('${s}')::oid, 0) then
    raise 'The schema % was renamed, and its functions still use schema %.', called_schema, '${s}'
      using errcode = 'object_not_in_prerequisite_state', hint =
      'Let its owner run the output of: npx etask postgres sql --schema ' || called_schema;
  end if;
  if not has_table_privilege(caller, '${s}.entries'::regclass, 'insert') then
    select p.oid::regproc into field
    from pg_proc p, aclexplode(coalesce(p.proacl, acldefault('f', p.proowner))) a
    where p.pronamespace = '${s}'::regnamespace and p.prosecdef
      and p.proname = replace(op, 'OrStart', '_or_start')::name
    group by p.oid having bool_or(a.grantee = 0)
      and not bool_or(${IS_GRANTED_TO_CALLER});
    if found then
      raise 'permission denied for function %: a grant to PUBLIC is not enough', field
        using errcode = 'insufficient_privilege', hint = format(
        'If this role may change tasks, run: GRANT EXECUTE ON FUNCTION %s TO %I', field, caller);
    end if;
  end if;`;
}

/**
 * The part of `request` that checks `unique.replace`, which cancels a task. compat(data):
 * `"always"` is stored as `true` in the options, plus `replacesAlways` beside them.
 */
function checkReplaceSql(s: string): string {
  const mayCancel = `exists (select from pg_proc p,
        aclexplode(coalesce(p.proacl, acldefault('f', p.proowner))) a
      where p.pronamespace = '${s}'::regnamespace and p.proname = 'cancel'
        and has_function_privilege(caller, p.oid, 'execute')
        and (has_table_privilege(caller, '${s}.entries'::regclass, 'insert')
          or (${IS_GRANTED_TO_CALLER})))`;
  return `
  if options->'unique'->'replace' not in ('"always"', 'true', 'false') then
    raise 'unique.replace must be "always", true or false; got %.',
      left((options->'unique'->'replace')::text, 100) ${INVALID};
  end if;
  if options->'unique'->'replace' = '"always"' then
    options := jsonb_set(options, '{unique,replace}', 'true');
    target := target || '{"replacesAlways": true}';
  end if;
  if options->'unique'->'replace' = 'true' then
    if op = 'signalOrStart' then
      raise 'signal_or_start cannot be used with unique.replace. Pass a key without replace.'
        ${INVALID};
    end if;
    if not ${mayCancel}
    then
      raise 'permission denied for unique.replace: it cancels a task'
        using errcode = 'insufficient_privilege', hint = format(
        'If this role may cancel tasks, run: GRANT EXECUTE ON FUNCTION %s.cancel TO %I',
        called_schema, caller);
    end if;
    target := target || '{"mayCancel": true}';
  end if;`;
}

function requestIdSql(s: string): string {
  return `
-- A ULID.
create function ${s}.request_id() returns text language plpgsql as $$
declare bits varbit := (extract(epoch from clock_timestamp()) * 1000)::bigint::bit(50)
  || ('x' || encode(sha256(uuid_send(gen_random_uuid())), 'hex'))::bit(80);
begin
  return (select string_agg(substr('0123456789ABCDEFGHJKMNPQRSTVWXYZ',
    substring(bits, n, 5)::bit(5)::int + 1, 1), '' order by n) from generate_series(1, 126, 5) n);
end $$;
`;
}

/**
 * The function `request`. For `cancel('t1')`, `op` is "cancel etask" (operation and schema),
 * `target` is `{"id": "t1"}`, and `known` lists the options of a cancel.
 *
 * 1. It checks the `caller`, which is the session's role, because `current_user` is the owner.
 * 2. It checks each argument and option (`field`, `given`) by the {@link RULES}.
 * 3. It stores them as JSON. Input and value go into the member `sql`, as they are not encoded yet.
 */
function requestSql(s: string): string {
  const rules = Object.entries(RULES).map(
    ([names, [condition, expected]]) => `
      when field = any('{${names}}') and (given @? 'strict $ ? (${condition})') is not true
        then '${expected}'`,
  );
  return `
-- Checks a call, and leaves it as a request; returns the id of its task.
create function ${s}.request(op text, target jsonb, input jsonb, value jsonb, options jsonb,
  known text[]) returns text language plpgsql as $$
declare field text; given jsonb; expected text; pair text[]; bytes bytea;
  called_schema text := substring(op from ' (.*)');
  caller name := coalesce(nullif(current_setting('role'), 'none'), session_user);
begin
  op := split_part(op, ' ', 1);${checkCallerSql(s)}
  options := jsonb_strip_nulls(coalesce(options, '{}'));
  for field, given in select * from jsonb_each(target || case
    when jsonb_typeof(options) <> 'object' then jsonb_build_object('options', options)
    when op = 'signal' then options - 'id' else options end)
  loop
    if options ? field and field <> all(known) then
      raise '% has no option "%". Use one of: %.', op, left(field, 100),
        array_to_string(known, ', ') ${INVALID};
    end if;
    expected := case${rules.join("")} end;
    if expected is not null then
      raise '% must be %; got %.', field, expected, left(given::text, 100) ${INVALID};
    end if;
  end loop;
  foreach pair slice 1 in array '${EXCLUSIVE_PAIRS}'::text[] loop
    if options ?& pair then raise 'Set either % or %, not both.', pair[1], pair[2] ${INVALID}; end if;
  end loop;${checkReplaceSql(s)}
  given := jsonb_build_object('input', input, 'value', value)
    - array[case when input is null then 'input' end, case when value is null then 'value' end];
  bytes := convert_to((target || jsonb_build_object('op', op, 'options', options, 'sql', given,
    'at', floor(extract(epoch from clock_timestamp()) * 1000)))::text, 'UTF8');
  if length(bytes) > ${BYTES_MAX} then
    raise 'The request has % bytes; the limit is ${BYTES_MAX}. Pass a reference to large data.',
      length(bytes) ${INVALID};
  end if;
  perform ${s}.leave_request(case when target ? 'name' then target->>'id' else '' end, bytes);
  return target->>'id';
end $$;
comment on function ${s}.request(text, jsonb, jsonb, jsonb, jsonb, text[]) is 'etask ${VERSION}';
`;
}
