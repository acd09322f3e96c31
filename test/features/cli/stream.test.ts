import { expect, test } from "vitest";
import { createApp, defineStream, defineTask } from "../../../src/index.ts";
import { defineTeller } from "../../support/teller.ts";
import { jsonLines, makeSandbox } from "./command.ts";

const greet = defineTask({
  name: "greet",
  run: (word: string, ctx) => ctx.stream(defineStream<string>("greeting")).write(word),
});

test("tasks stream: prints live text, resets and the end, and continues after a cursor", async () => {
  await using sandbox = await makeSandbox();
  const { task, tell } = defineTeller();
  await using app = await createApp({ store: sandbox.store, tasks: [task, greet], logger: false });
  const stream = (...words: string[]) => sandbox.etask("tasks", "stream", ...words);
  await greet.delay("Hello", { id: "one" });
  expect((await stream("one", "--no-follow")).stderr).toContain("has written no stream");
  const greeting = stream("one");
  await task.delay(1, { id: "a" });
  await app.createWorker().start();
  expect(await greeting).toMatchObject({ code: 0, stdout: "Hello" });

  const live = sandbox.start("tasks", "stream", "a", "answer");
  tell("one ", "\u001b[2Jtwo", { n: 3 });
  await live.line("stdout", (line) => line === "one \ufffd[2Jtwo");
  await live.line("stdout", (line) => line === '{"n":3}');
  const { stderr } = await stream("a", "answer", "--no-follow");
  const [, cursor = ""] = /--after (\S+)/.exec(stderr) ?? [];
  tell("fail", "four\n");
  await live.line("stderr", (line) => line.includes("taken back"));
  await live.line("stdout", (line) => line === "four");
  tell("fail");
  await live.line("stderr", (line) => line === "Task a has ended: failed.");
  const rest = await stream("a", "answer", "--json", "--after", cursor);
  expect(jsonLines(rest.stdout)).toMatchObject([{ type: "reset" }, { value: "four\n" }]);
  expect(rest.code).toBe(1);
  expect((await stream("a")).stderr).toContain("several streams: answer, notes");
  expect((await stream("missing")).stderr).toContain("TASK_NOT_FOUND");
});
