import { expect, test } from "vitest";
import { encodeRecord } from "../../task/records/records.ts";
import { Roster } from "./roster.ts";

test("roster: the first read shows which other workers leave their retries", () => {
  const record = { host: "h", pid: 1, queues: [], kinds: [], concurrency: 1, startedAt: 1 };
  const entry = (worker: string, more: object) => ({
    key: `worker/${worker}`,
    value: encodeRecord({ ...record, version: "0.7.0", ...more }),
    createRevision: 1,
    modRevision: 1,
    version: 1,
  });
  const leaving: string[] = [];
  const retryLeft = (worker: string) => void leaving.push(worker);
  const roster = new Roster("self", { changed() {}, vanished() {}, retryLeft });
  roster.reset([entry("a", {}), entry("b", { handoffs: 2 }), entry("self", { handoffs: 1 })]);
  expect(leaving).toEqual(["b"]);
});
