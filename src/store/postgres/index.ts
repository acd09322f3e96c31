/** The store on PostgreSQL, from the configuration that an application gives to `pg`. */

export { type PostgresConfig, postgresStore } from "./config.ts";
export type { ClientSettings, PostgresLogin } from "./url.ts";
