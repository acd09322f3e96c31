import { fork } from "node:child_process";
import { once } from "node:events";
import { expect, test } from "vitest";
import { MissingProgram } from "../../../scripts/debian.mjs";
import { compiledProgram } from "../../support/compiled-program.ts";

const WORKER = compiledProgram(new URL("./support/command-survivor.ts", import.meta.url));

test("stop: an attempt lasts as long as a process that outlives SIGKILL, and names it", async () => {
  if (process.getuid?.() !== 0 || process.platform !== "linux") {
    throw new MissingProgram("root", "a second user is missing; run the tests as root on Linux");
  }
  const worker = fork(WORKER, { execArgv: [] });
  const closed = once(worker, "close");
  const messages: unknown[] = [];
  const noted = Promise.withResolvers<{ pid: string; note: string }>();
  worker.on("message", (message: { pid: string; note: string }) => {
    messages.push(message);
    noted.resolve(message);
  });
  const { pid, note } = await noted.promise;
  expect(note).toContain(`SIGKILL has not ended these processes of the program: ${pid}.`);
  // No event shows that the attempt goes on.
  await new Promise((resolve) => setTimeout(resolve, 1_500));
  expect(messages).toHaveLength(1);
  process.kill(Number(pid), "SIGKILL");
  await closed;
  expect(messages).toEqual([{ pid, note }, "ended"]);
});
