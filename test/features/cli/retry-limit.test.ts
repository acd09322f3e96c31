import { expect, test } from "vitest";
import { jsonLines, makeSandbox } from "./command.ts";

test("tasks retry --limit: the other matches stay as they are", async () => {
  await using sandbox = await makeSandbox();
  for (const id of ["a", "b", "c"]) await sandbox.etask("enqueue", "mail", "--id", id);
  await sandbox.etask("tasks", "cancel", "--all");
  const retry = await sandbox.etask("tasks", "retry", "--state", "cancelled", "--limit", "2");
  expect(retry).toMatchObject({ code: 0, stdout: "a\nb" });
  const left = await sandbox.etask("tasks", "list", "--state", "cancelled", "--json");
  expect(jsonLines(left.stdout)).toMatchObject([{ id: "c" }]);
});

test("tasks: an empty value of a flag changes no task", async () => {
  await using sandbox = await makeSandbox();
  await sandbox.etask("enqueue", "mail", "--id", "a");
  const flags = ["prefix", "tag", "queue", "node", "agent", "error", "state", "since", "until"];
  for (const verb of ["cancel", "retry", "remove"]) {
    for (const flag of [...flags, "limit", ...(verb === "retry" ? ["reason"] : [])]) {
      const answer = await sandbox.etask("tasks", verb, "--name", "mail", `--${flag}`, "");
      const refusal = { code: 2, stderr: expect.stringContaining(flag) };
      expect(answer, `${verb} --${flag}`).toMatchObject(refusal);
    }
  }
  const left = await sandbox.etask("tasks", "list", "--state", "pending", "--json");
  expect(jsonLines(left.stdout)).toMatchObject([{ id: "a" }]);
});
