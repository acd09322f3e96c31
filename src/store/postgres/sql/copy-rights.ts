/**
 * The last step of an installation (`install.ts`): the objects that it has created get the owner
 * and the grants of the existing ones, so that an upgrade needs no new GRANT. `s` is the quoted
 * schema. In a list of grants (`aclexplode`), the grantee 0 is PUBLIC.
 */

/**
 * A query for the tables, views and routines of a schema. A routine's `kind` is "definer" if it
 * runs as its owner, "open" if it is pure or only filters a view, and otherwise "routine".
 */
export function objectsSql(s: string): string {
  return `select 'table ' || oid::regclass as name,
    case relkind when 'v' then 'view' else 'table' end as kind, null::aclitem[] as acl
  from pg_class where relnamespace = to_regnamespace('${s}') and relkind in ('r', 'v')
  union all select 'routine ' || oid::regprocedure,
    case when prosecdef then 'definer' when provolatile = 'i'
      or prorettype in (select reltype from pg_class where relkind = 'v') then 'open'
      else 'routine' end, proacl
  from pg_proc where pronamespace = to_regnamespace('${s}')`;
}

/**
 * PL/pgSQL that handles each object `o` that is not in the variable `known`. The variable
 * `found_name` holds the owner, and `added` the loop's row. For a new view, it runs for example:
 *
 *     alter table etask.tasks owner to admin; revoke all on table etask.tasks from public;
 *     grant SELECT on table etask.tasks to app
 */
export function copyRightsSql(s: string): string {
  const isEntries = `c.oid = '${s}.entries'::regclass`;
  // The roles that default privileges have given a new routine, as in ", a, b".
  const defaultGrantees = `select string_agg(', ' || a.grantee::regrole::text, '')
  from aclexplode(o.acl) a where a.grantee not in (0, found_name::regrole::oid)`;
  // A table copies all grants of `entries`. A view is for its readers, a definer for its writers.
  const grantsLikeEntries = `select case o.kind when 'definer' then 'EXECUTE' else a.privilege_type end, a.grantee
    from pg_class c, aclexplode(c.relacl) a where ${isEntries} and (o.kind = 'table'
      or (o.kind, a.privilege_type) in (('view', 'SELECT'), ('definer', 'INSERT')))`;
  // A routine copies those of `lock()`. If that is new too, only PUBLIC and writers count.
  const grantsLikeLock = `select 'EXECUTE', a.grantee
    from pg_proc p, aclexplode(coalesce(p.proacl, acldefault('f', p.proowner))) a
    where p.oid = '${s}.lock()'::regprocedure and o.kind = 'routine'
      and (a.grantee = 0 or 'routine ' || p.oid::regprocedure = any(known)
        or has_table_privilege(a.grantee, '${s}.entries'::regclass, 'insert'))`;
  return `
-- What is new gets the owner and the grants of the rest. A function that runs as its owner is only
-- for roles that may write anyway. Those that are pure or only filter a view are for all, because
-- readers of views call them. What default privileges have granted on a new function is revoked.
select c.relowner::regrole into found_name from pg_class c where ${isEntries};
execute 'alter domain ${s}.untimed owner to ' || found_name;
for added in select o.name, (${defaultGrantees}) as defaults, array(
  select format('grant %s on %s to %s', privilege, o.name,
    coalesce(nullif(grantee, 0)::regrole::text, 'public'))
  from (
    ${grantsLikeEntries}
    union all ${grantsLikeLock}
    union all select 'EXECUTE', 0 where o.kind = 'open') g(privilege, grantee)) as grants
  from (${objectsSql(s)}) o where o.name <> all(known)
loop
  execute format('alter %s owner to %s; revoke all on %1$s from public%3$s; %4$s',
    added.name, found_name, added.defaults, array_to_string(added.grants, ';'));
end loop;
`;
}
