import { expect, test } from "vitest";
import { startEtcd } from "../../support/etcd-server.ts";
import { failOnMistakes } from "../../support/no-mistakes.ts";
import { expectModelExample } from "./model-example.ts";

failOnMistakes();

test("model: the example runs on etcd", async () => {
  await using server = await startEtcd();
  await expectModelExample(`${server.url}/model`);
  expect(await server.ctl("get", "--prefix", "model/task/")).toContain("sda is formatted");
});
