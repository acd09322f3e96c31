import { expect, test } from "vitest";
import type { EtcdEndpointStatus } from "../store/etcd/index.ts";
import { etcdFindings, otherFinding } from "./etcd.ts";

const MIB = 1024 ** 2;

function server(over: object = {}): EtcdEndpointStatus {
  return {
    endpoint: "10.0.0.1:2379",
    version: "3.5.33",
    dbSizeBytes: 20 * MIB,
    quota: { bytes: 2_048 * MIB, source: "server" },
    dbSizeInUseBytes: 10 * MIB,
    leader: true,
    hasLeader: true,
    learner: false,
    revision: 7,
    raftTerm: 1,
    raftIndex: 9,
    raftAppliedIndex: 9,
    alarms: [],
    errors: [],
    hazards: [],
    ...over,
  };
}

const CASES: readonly (readonly [what: string, over: object, says: readonly string[]])[] = [
  ["a sound server is fine", {}, []],
  ["a server without a leader is an error", { hasLeader: false }, ["error: .*has no leader"]],
  ["NOSPACE is an error, once", { alarms: ["NOSPACE"], errors: ["NOSPACE"] }, ["error: .*NOSPACE"]],
  ["CORRUPT is an error", { alarms: ["CORRUPT"] }, ["error: .*CORRUPT"]],
  ["what it reports itself is an error", { errors: ["disk"] }, ["error: .*reports: disk"]],
  [
    "a file near the quota is a warning",
    { dbSizeBytes: 1_800 * MIB, dbSizeInUseBytes: 1_700 * MIB },
    ["warning: .*1800.0 MiB on disk and will reject writes at 2048.0 MiB"],
  ],
  [
    "the quota is the server's own",
    { dbSizeBytes: 200 * MIB, dbSizeInUseBytes: 180 * MIB, quota: { bytes: 256 * MIB } },
    ["warning: .*will reject writes at 256.0 MiB"],
  ],
  [
    "without a quota no file is too large",
    {
      dbSizeBytes: 9_000 * MIB,
      dbSizeInUseBytes: 8_000 * MIB,
      quota: { bytes: undefined, source: "server" },
    },
    [],
  ],
  [
    "a file that is mostly free space is a warning",
    { dbSizeBytes: 500 * MIB, dbSizeInUseBytes: 100 * MIB },
    ["warning: More than half"],
  ],
  [
    "a known hazard is a warning",
    { hazards: [{ hazard: "Leases end early.", advice: "Upgrade." }] },
    ["warning: 3.5.33 on 10.0.0.1:2379: Leases end early"],
  ],
];

for (const [what, over, says] of CASES) {
  test(`etcd: ${what}`, () => {
    const findings = etcdFindings([server(over)]).filter(({ level }) => level !== "ok");
    expect(findings.map(({ level, message }) => `${level}: ${message}`)).toEqual(
      says.map((each) => expect.stringMatching(each)),
    );
    for (const { hint = "", caution = "" } of findings)
      expect(hint + caution).not.toMatch(/etcdctl|--|\. /);
  });
}

test("etcd: a missing server is a warning beside the others, and a hazard is reported once", () => {
  const hazards = [{ hazard: "Old.", advice: "Upgrade." }];
  const findings = etcdFindings([
    server({ hazards }),
    server({ endpoint: "10.0.0.2:2379", leader: false, hazards }),
    { endpoint: "10.0.0.3:2379", error: "connection refused" },
    { endpoint: "10.0.0.4:2379", error: "permission denied", denied: true },
  ]);
  expect(findings.map(({ level, message }) => `${level}: ${message}`)).toEqual([
    "ok: 10.0.0.1:2379 runs 3.5.33, leader, 20.0 MiB on disk, 10.0 MiB in use, quota 2048.0 MiB",
    "ok: 10.0.0.2:2379 runs 3.5.33, follower, 20.0 MiB on disk, 10.0 MiB in use, quota 2048.0 MiB",
    "warning: 10.0.0.3:2379 does not respond: connection refused",
    "ok: 10.0.0.4:2379 responds, but reports its status only to users with the root role",
    "warning: 3.5.33 on 10.0.0.1:2379, 10.0.0.2:2379: Old",
  ]);
});

test("etcd: a file that has outgrown the assumed quota shows how to state one", () => {
  const [finding] = etcdFindings([server({ quota: { bytes: undefined, source: "assumed" } })]);
  expect(finding?.message).toContain("quota unknown (a URL states one as ?quota=8GiB)");
});

const OTHER = {
  id: "8e9e",
  name: "m1",
  urls: ["http://m1:2379"],
  why: "cannot be reached from here",
};

test.each([
  [
    { connected: true },
    "ok: the member m1 (http://m1:2379) is connected to the other members; its status is unknown",
  ],
  [
    { connected: undefined },
    "ok: the member m1 (http://m1:2379) is in the member list; its status is unknown",
  ],
  [
    { connected: false },
    "warning: the member m1 (http://m1:2379) is not connected to the other members",
  ],
  [
    { connected: false, name: "", urls: [] },
    "warning: the member 8e9e was added but has never started",
  ],
])("etcd: a member that is known from the others alone: %j", (over, says) => {
  const { level, message } = otherFinding({ ...OTHER, ...over });
  expect(`${level}: ${message}`).toContain(says);
});
