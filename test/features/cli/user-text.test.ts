import { expect, test } from "vitest";
import { createApp, defineTask } from "../../../src/index.ts";
import { makeSandbox } from "./command.ts";

/** Clears the screen in two ways, reverses the line, and forges a line of its own. */
const TEXT = "anna\u001b[2J\u009b2J\u202e\u2028\r\nforged";

test("user text: no command lets it control the terminal or begin a line", async () => {
  await using sandbox = await makeSandbox();
  const fails = defineTask({
    name: "fails",
    run: (_input: unknown, ctx) => {
      ctx.log(TEXT);
      throw Object.assign(new Error(TEXT), { name: TEXT, code: TEXT });
    },
  });
  const input = { [TEXT]: TEXT };
  {
    await using app = await createApp({ store: sandbox.store, tasks: [fails], logger: false });
    await using worker = app.createWorker();
    await worker.start();
    await (await fails.delay(input, { id: "failed", unique: TEXT })).settle();
    await app.tasks.enqueue("a", input, {
      id: "held",
      queue: "q",
      limit: { running: 1, key: TEXT },
    });
  }
  const lines = [
    ...["limits set a --key TEXT --running 2", "limits pause a --key TEXT --reason TEXT"],
    ...["limits get a", "limits list", "tasks why held", "tasks get held"],
    ...["limits resume a --key TEXT", "tasks get failed", "tasks log failed", "tasks tree failed"],
    ...["tasks why failed", "tasks failed", "tasks list", "tasks list --error TEXT"],
    ...["schedules create s --task a --every 1h --unique TEXT", "schedules get s", "doctor"],
  ];
  let shown = 0;
  for (const line of lines) {
    const args = line.split(" ").map((word) => (word === "TEXT" ? TEXT : word));
    for (const format of [[], ["--json"]]) {
      const { stdout, stderr } = await sandbox.etask(...args, ...format);
      const output = `${stdout}\n${stderr}`;
      expect(output, line).not.toMatch(/[^\P{Cc}\n]|[\u202e\u2028]|^forged/mu);
      if (format.length === 0 && stdout.includes("anna")) shown += 1;
    }
  }
  expect(shown).toBeGreaterThanOrEqual(10);
});
