/** Advice that other tests carry out, mostly on real servers. */
import type { OtherTest } from "./operating-step-kit.ts";

function testIn(file: string, title: string): { readonly [incident: string]: OtherTest } {
  return { [title]: { file: `test/${file}`, title } };
}

const onPostgres = (title: string) => testIn("stores/postgres/advice.long.test.ts", title);
const onEtcd = (title: string) => testIn("stores/etcd/advice.long.test.ts", title);
const MEMBERS = "advice: members that are down, or have never started";
const SPACE = "advice: a file that nears its quota, and then reaches it";

export const SERVER_STEPS = {
  renewCertificate: testIn(
    "features/agents/certificates.long.test.ts",
    "tls: tasks wait for a node whose certificate has expired, and doctor says why",
  ),
  reviewRestore: testIn(
    "features/restores/operator.test.ts",
    "a proven loss gives one log line, and a finding that leads to the tasks",
  ),
  restoreAccess: onPostgres("advice: a role that has lost the schema"),
  endTransaction: onPostgres("advice: a forgotten transaction that holds a lock"),
  turnOnSetting: onPostgres("advice: fsync and autovacuum are off"),
  startReplica: onPostgres("advice: the synchronous replica is down"),
  allowWrites: testIn(
    "stores/postgres/read-only.long.test.ts",
    "a read-only or locked database is reported as that",
  ),
  freeConnections: testIn(
    "stores/postgres/no-free-connection.long.test.ts",
    "a server without a free connection is reported as that, with who holds them",
  ),
  upgradeSchema: testIn(
    "stores/postgres/schema.long.test.ts",
    "a role that may not upgrade keeps working, and the printed SQL upgrades",
  ),
  restoreMember: onEtcd(MEMBERS),
  restoreMajority: onEtcd(MEMBERS),
  removeMember: onEtcd(MEMBERS),
  upgradeEtcd: onEtcd("advice: a release line that is no longer maintained"),
  raiseQuota: onEtcd(SPACE),
  disarmAlarm: onEtcd(SPACE),
  defragment: onEtcd(SPACE),
  enableCompaction: testIn(
    "stores/etcd/roles.long.test.ts",
    "roles: where etcd compacts by itself, nobody complains that the Beat may not",
  ),
  chooseCompaction: testIn(
    "stores/etcd/shared.long.test.ts",
    "shared etcd: an older namespace compacts as before, and doctor warns",
  ),
};
