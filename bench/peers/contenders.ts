import type { Contender } from "./contender.ts";
import { bullMqContenders } from "./contenders/bullmq.ts";
import { bullMqLayer } from "./contenders/bullmq-layer.ts";
import { celeryContenders } from "./contenders/celery.ts";
import { etaskContenders } from "./contenders/etask.ts";
import { graphileContenders } from "./contenders/graphile.ts";
import { pgBoss } from "./contenders/pg-boss.ts";
import { rawEtcdContenders } from "./contenders/raw-etcd.ts";
import { rawLmdbContenders } from "./contenders/raw-lmdb.ts";

/** Everyone who takes part, in the order of each round. */
export const CONTENDERS: readonly Contender[] = [
  ...etaskContenders,
  bullMqLayer,
  ...bullMqContenders,
  ...graphileContenders,
  pgBoss,
  ...celeryContenders,
  ...rawEtcdContenders,
  ...rawLmdbContenders,
];

/** The contenders that others are compared with, and the titles of their columns. */
export const BASELINES: Readonly<Record<string, string>> = {
  "etask-etcd": "etcd ×",
  "etask-embedded": "embedded ×",
  "etask-postgres": "PostgreSQL ×",
};
