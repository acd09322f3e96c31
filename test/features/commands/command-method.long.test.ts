import { expect, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import {
  type CommandMethodOptions,
  commandMethod,
} from "../../../src/kinds/command/command-method.ts";
import { type AgentCall, CallAbortedError } from "../../../src/kinds/rpc/index.ts";

const ANNOUNCE = "echo reboot 15m >&3; read -r ok <&3";

/** Runs a shell script as a method. */
async function run(
  script: string,
  call: Partial<AgentCall> = {},
  options: Partial<CommandMethodOptions> = {},
): Promise<unknown> {
  const method = await commandMethod(
    { command: ["sh", "-c", script], killGrace: "10m", ...options },
    { agent: "node-7", folder: ".", clock: systemClock },
  );
  return method(undefined, {
    task: "t",
    idempotencyKey: "key-1",
    method: "m",
    attempt: 1,
    begun: 1,
    fence: 1,
    headers: {},
    signal: new AbortController().signal,
    progress: () => {},
    log: () => {},
    endsAgent: async () => {},
    ...call,
  });
}

test.each([
  ['set -e; read -r input; echo "[$input]"', [null]],
  ['echo "$ETASK_TASK_ID $ETASK_IDEMPOTENCY_KEY"', "t key-1"],
  ["seq 100000; echo '{\"a\":1}'", { a: 1 }],
  [`${ANNOUNCE}; ${ANNOUNCE}; echo $ok`, "ok"],
  [`${ANNOUNCE}; echo 1; kill -TERM $$`, 1],
  [`${ANNOUNCE}; exit 143`, undefined],
  [`${ANNOUNCE}; echo '{'; kill -KILL $$`, "{"],
])("command method: %s succeeds", async (script, result) => {
  expect(await run(script)).toEqual(result);
});

test.each([
  ["echo busy >&2; exit 3", false, "exited with code 3: busy"],
  ["kill -TERM $$", false, "killed by SIGTERM"],
  [`${ANNOUNCE}; exit 1`, false, "exited with code 1"],
  ["printf 'final mounted\\non /' >&3", true, "mounted\non /"],
  ["echo '{'; echo final mounted >&3", true, "mounted"],
  ["printf '%0300000d' 1", true, "longer than outputBytesMax"],
  ["echo rebot >&3; read ok <&3", true, "must begin with progress, final or reboot"],
  ["echo reboot 1800 >&3; read ok <&3", true, "needs a unit"],
])("command method: %s fails", async (script, final, text) => {
  await expect(run(script)).rejects.toMatchObject({
    final,
    message: expect.stringContaining(text),
  });
});

test("command method: broken JSON is text with a note, unless the method demands JSON", async () => {
  const script = `echo "{'a': 1}"`;
  const log: string[] = [];
  expect(await run(script, { log: (text) => log.push(text) })).toBe("{'a': 1}");
  expect(log).toEqual([
    "stdout: {'a': 1}",
    expect.stringMatching(/^etask: the result is the text/),
  ]);
  await expect(run(script, {}, { result: "json" })).rejects.toMatchObject({
    code: "COMMAND_BAD_OUTPUT",
  });
});

test("command method: output that is too large does not fail a reboot", async () => {
  expect(await run(`${ANNOUNCE}; printf '%0300000d' 1`)).toBeUndefined();
});

test("command method: progress takes a detail, and an invalid one is logged", async () => {
  const seen: unknown[] = [];
  await run(`printf 'progress %s\\n' 1 '2 a b' '3 {"a":1}' '4 {' >&3`, {
    progress: (...report) => seen.push(report),
    log: (text) => seen.push(text),
  });
  expect(seen).toEqual([
    [1, undefined],
    [2, "a b"],
    [3, { a: 1 }],
    expect.stringContaining("ignored the progress"),
  ]);
});

test("command method: a program does not get past a reboot that is not recorded", async () => {
  const log: string[] = [];
  const waiting = Promise.withResolvers<void>();
  const ended = run("trap : TERM; echo reboot >&3; echo progress 1 >&3; read ok <&3; echo down", {
    log: (text) => log.push(text),
    progress: () => waiting.resolve(),
    endsAgent: () => waiting.promise.then(() => Promise.reject(new Error("denied"))),
  });
  await expect(ended).rejects.toThrow("denied");
  expect(log).toEqual([]);
});

test("command method: a cancel stops the program, but does not withdraw its reboot", async () => {
  const cancelled = (before: string) => {
    const stop = new AbortController();
    const progress = () => stop.abort(new CallAbortedError("cancelled"));
    return run(`${before}; echo progress 1 >&3; exec sleep 600`, { signal: stop.signal, progress });
  };
  await expect(cancelled("true")).rejects.toMatchObject({ reason: "cancelled" });
  await expect(cancelled(ANNOUNCE)).resolves.toBeUndefined();
});

test("command method: an agent that stops does not wait for a long killGrace", async () => {
  const stop = new AbortController();
  const progress = () => stop.abort(new CallAbortedError("stopping"));
  // The program itself obeys; its child does not.
  const script = "(trap '' TERM; echo progress 1 >&3; exec sleep 600) & wait";
  await expect(run(script, { signal: stop.signal, progress })).rejects.toMatchObject({
    reason: "stopping",
  });
});
