import { expect, test } from "vitest";
import { nameAmong } from "../../../web/worker-names.ts";

test("dashboard: workers differ by their name, process, queues, or else their id", () => {
  const workers = [
    { name: "media", pid: 1, queues: ["mail"], id: "media.00000000aaaaaaaa" },
    { name: "host", pid: 1, queues: ["mail"], id: "00000000bbbbbbbb" },
    { name: "host", pid: 2, queues: ["mail"], id: "00000000cccccccc" },
    { name: "host", pid: 2, queues: ["pdf"], id: "00000000dddddddd" },
    { name: "host", pid: 2, queues: ["pdf"], id: "00000000eeeeeeee" },
  ];
  expect(workers.map((worker) => nameAmong(workers, worker))).toEqual([
    "media",
    "host 1",
    "host 2 (mail)",
    "host 2 (pdf) #dddddd",
    "host 2 (pdf) #eeeeee",
  ]);
});
