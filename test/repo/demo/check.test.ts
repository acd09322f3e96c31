import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { TaskView } from "etask";
import { afterEach, expect, test, vi } from "vitest";
import { findingsOf, repeatedMessages } from "../../../examples/demo/check.ts";
import { openFolder } from "../../support/program.ts";
import { attempt, taskView } from "./task-view.ts";

const LOST = attempt("a", "worker-lost");
const DONE = attempt("b", "succeeded");

afterEach(() => vi.unstubAllEnvs());

/** What is found wrong with message 7, when the messages of these numbers were sent. */
async function findingsAfter(sent: readonly number[], attempts: TaskView["attempts"]) {
  await using folder = await openFolder();
  vi.stubEnv("FLEET_DIR", folder.path);
  await writeFile(join(folder.path, "sent"), sent.map((number) => `${number}\n`).join(""));
  const input = { number: 7 };
  const task = taskView({ name: "message.send", input, state: "succeeded", attempts });
  const findings = await findingsOf([task]);
  return {
    findings: findings.filter((finding) => finding.startsWith("message.send")),
    repeated: await repeatedMessages(),
  };
}

test("check: a message may be sent twice when its first attempt was cut off", async () => {
  expect(await findingsAfter([7, 8, 7], [LOST, DONE])).toEqual({ findings: [], repeated: [7] });
  expect(await findingsAfter([7, 8], [LOST, DONE])).toEqual({ findings: [], repeated: [] });
});

test("check: it must not be sent twice by one attempt, nor never", async () => {
  const twice = await findingsAfter([7, 7], [DONE]);
  expect(twice.findings).toEqual(["message.send fleet-1/1 sent its message 2 times"]);
  const never = await findingsAfter([8], [LOST, DONE]);
  expect(never.findings).toEqual(["message.send fleet-1/1 sent its message 0 times"]);
});
