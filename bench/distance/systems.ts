import type { Contender } from "../peers/contender.ts";
import { dbos } from "../peers/contenders/dbos.ts";
import { CONTENDERS } from "../peers/contenders.ts";
import type { Link } from "../relayed/link.ts";
import { type DistantServer, distantEtcd, distantPostgres, distantRedis } from "./servers.ts";

/** A contender of `peers`, set up at a distance. */
export interface System extends Contender {
  /** Its module in `clients/`. */
  readonly client: "etask" | "bullmq" | "graphile" | "pg-boss" | "dbos";
  /** The rows for which it has no feature. */
  readonly lacks: readonly string[];
  startDistant(link: Link): Promise<DistantServer>;
}

const WITH_RESULTS = ["result", "step", "child", "chain"];

/** All that take part, in the order of the columns. */
export const SYSTEMS: readonly System[] = [
  systemOf("etask-postgres", "etask", distantPostgres),
  systemOf("etask-etcd", "etask", (link) => distantEtcd(link, 1)),
  systemOf("etask-etcd-3", "etask", (link) => distantEtcd(link, 3)),
  {
    ...systemOf("bullmq-none", "bullmq", distantRedis, ["step", "child"]),
    name: "bullmq",
    title: "BullMQ",
  },
  systemOf("pg-boss", "pg-boss", distantPostgres, WITH_RESULTS),
  systemOf("graphile", "graphile", distantPostgres, WITH_RESULTS),
  systemOf("dbos", "dbos", distantPostgres, ["chain"]),
];

function systemOf(
  name: string,
  client: System["client"],
  startDistant: System["startDistant"],
  lacks: readonly string[] = [],
): System {
  const contender = [...CONTENDERS, dbos].find((each) => each.name === name);
  if (contender === undefined) throw new Error(`There is no contender ${name}.`);
  return { ...contender, client, startDistant, lacks };
}
