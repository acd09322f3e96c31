import { spawn } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { expect, test } from "vitest";
import { ROOT } from "../../repo/tidy/files.ts";

/** Runs a program that has `defineTask` and `testApp`, and returns how it ended. */
async function run(program: string): Promise<{ code: unknown; said: string }> {
  const from = (path: string) => JSON.stringify(`${ROOT}/dist/${path}`);
  const imports =
    `import { defineTask } from ${from("index.js")};\n` +
    `import { testApp } from ${from("testing/index.js")};\n`;
  const child = spawn(process.execPath, ["--input-type=module", "-e", imports + program]);
  const [out, error, [code]] = await Promise.all([
    text(child.stdout),
    text(child.stderr),
    once(child, "exit"),
  ]);
  return { code, said: out + error };
}

test("a closed test app leaves no timer, no listener and nothing open", async () => {
  const ended = await run(`
    const greet = defineTask({ name: "greet", run: (name) => name });
    const listeners = () =>
      process.eventNames().map((name) => [String(name), process.listenerCount(name)]).join();
    const before = listeners();
    const t = await testApp({ tasks: [greet] });
    await t.run(greet, "anna", { in: "3d" });
    await t.close();
    const open = process.getActiveResourcesInfo().filter((each) => !/Pipe|TTY/.test(each));
    console.log(listeners() === before && open.length === 0 ? "nothing left" : open.join());
  `);
  expect(ended).toEqual({ code: 0, said: "nothing left\n" });
});

test("closing does not wait for a handler that never ends, nor for a time that stands", async () => {
  const ended = await run(`
    const never = defineTask({ name: "never", run: () => new Promise(() => {}) });
    const t = await testApp({ tasks: [never], logger: false });
    await never.delay();
    const skipping = t.skip("3d");
    setTimeout(async () => {
      await t.close();
      await skipping;
      console.log("closed");
    }, 10);
  `);
  expect(ended).toEqual({ code: 0, said: "closed\n" });
});
