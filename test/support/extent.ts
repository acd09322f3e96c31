import type { PostgresVersion } from "../../scripts/postgres.mjs";
import type { EtcdLine } from "./etcd-server.ts";

const IS_FOR_RELEASE = process.env.ETASK_TESTS === "all";

/**
 * Chooses the seeds, repetitions or server versions of a test: `usual`, or `release` with
 * `npm test -- --all`. Never use it to choose cases, because each run of a file must have them all.
 */
export function extent<T>(usual: T, release: T): T {
  return IS_FOR_RELEASE ? release : usual;
}

/** The release lines of etcd that tests run on. */
export const ETCD_LINES: readonly EtcdLine[] = extent(["3.5"], ["3.4", "3.5"]);

/** The versions of PostgreSQL that tests run on. */
export const POSTGRES_VERSIONS: readonly PostgresVersion[] = extent([15], [15, 18]);

/** Where there is no etcd, tests that run on any store use the embedded one. */
export const WITHOUT_ETCD: boolean = process.env.ETASK_ETCD_35 === "none";
