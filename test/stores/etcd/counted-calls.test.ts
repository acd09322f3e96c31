import { afterAll, beforeAll, expect, test } from "vitest";
import { createApp } from "../../../src/index.ts";
import { type EtcdServer, startEtcd } from "../../support/etcd-server.ts";
import { noteEvents } from "../../support/events.ts";

let server: EtcdServer;

beforeAll(async () => {
  server = await startEtcd();
});

afterAll(() => server.stop());

test("metrics count a get as one get, although its revision is checked", async () => {
  await using app = await createApp({ store: server.url });
  using calls = noteEvents("etask:store:called");
  await app.checkedStore.get("absent");
  expect(calls.seen.map(({ call }) => call)).toEqual(["get"]);
});
