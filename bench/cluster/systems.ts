import type { Contender } from "../peers/contender.ts";
import { pgBossPolling } from "../peers/contenders/pg-boss.ts";
import { CONTENDERS } from "../peers/contenders.ts";
import type { Load } from "./loads.ts";
import { type CountedServers, startCountedEtcd, startCountedPostgres } from "./servers.ts";

/** A contender of `peers`, set up for many workers. */
export interface System extends Contender {
  /** Its module in `clients/`. */
  readonly client: "etask" | "bullmq" | "graphile" | "pg-boss";
  start(): Promise<CountedServers>;
}

/** All that take part, in the order of the rows. */
export const SYSTEMS: readonly System[] = [
  systemOf("etask-etcd", "etask", startCountedEtcd),
  systemOf("etask-embedded", "etask"),
  systemOf("etask-postgres", "etask", startCountedPostgres),
  systemOf("bullmq-aof", "bullmq"),
  systemOf("graphile", "graphile", startCountedPostgres),
  systemOf("pg-boss", "pg-boss", () => startCountedPostgres({ notify: true })),
  systemOf("pg-boss-polling", "pg-boss", () => startCountedPostgres({ notify: false })),
];

/** Why a system cannot run a load on equal terms; `undefined` if it can. */
export function whyUnfit(
  { client, cannot }: System,
  load: Load,
  queues: number,
): string | undefined {
  switch (load.name) {
    case "awaited":
      return cannot.awaiting;
    case "limited":
      return client === "graphile" ? "its only limit is one job at a time" : cannot["limit-keys"];
    case "busy": {
      const hasSlotsByQueue = client === "bullmq" || client === "pg-boss";
      return hasSlotsByQueue && queues > 1 ? "its queues cannot share slots" : undefined;
    }
    default:
      return undefined;
  }
}

function systemOf(name: string, client: System["client"], start?: System["start"]): System {
  const contender = [...CONTENDERS, pgBossPolling].find((each) => each.name === name);
  if (contender === undefined) throw new Error(`There is no contender ${name}.`);
  return { ...contender, client, start: start ?? contender.start };
}
