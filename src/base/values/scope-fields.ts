/**
 * The fields of a filter that say whose tasks are meant, besides `tag`. A change of many tasks
 * refuses one that has no value, because without it the filter would select the tasks of others.
 */
export const SCOPE_FIELDS = ["prefix", "name", "queue", "node", "agent"] as const;
