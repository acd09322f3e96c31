import { expect, test } from "vitest";
import { createApp, defineSignal, defineTask } from "../../../src/index.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import { AGENT_OF } from "../../../src/task/define/internal-members.ts";

const MIB = 1_048_576;
const go = defineSignal<string>("go");
const codec = { encode: (bytes: Uint8Array) => bytes, decode: (bytes: Uint8Array) => bytes };
const likeEtcd = () => createMemoryStorage({ limits: {} }).open();
const messageOf = (call: Promise<unknown>) => call.then(String, ({ message }) => message);

test("large: etcd refuses more than fits before it is opened, and says why", async () => {
  const store = "etcd://127.0.0.1:1";
  await expect(createApp({ store, payloadBytesMax: MIB + 1 })).rejects.toThrow(
    /at most 1 MiB on etcd, where a commit can have 1310720 bytes.*"1024KiB", or use PostgreSQL/,
  );
  await expect(createApp({ store, codec, payloadBytesMax: "1MiB" })).rejects.toThrow(
    /at most 700 KiB with a codec on etcd/,
  );
});

test("large: a store that states no limits has those of etcd", async () => {
  const store = Object.assign(createMemoryStorage().open(), { limits: undefined });
  await expect(createApp({ store, payloadBytesMax: "2MiB" })).rejects.toThrow(
    /at most 1 MiB on this store/,
  );
});

test.each([
  ["memory:", {}, 2 * MIB, ", or raise payloadBytesMax (up to 8 MiB)."],
  ["memory:", {}, 9 * MIB, "."],
  ["memory:", { payloadBytesMax: "8MiB" }, 8 * MIB, "."],
  [likeEtcd(), {}, 800_000, ", or raise payloadBytesMax (up to 1 MiB)."],
  [likeEtcd(), {}, 2 * MIB, "."],
  [likeEtcd(), { codec }, 800_000, "."],
])("large: refusal %# advises only what can work", async (store, options, length, advice) => {
  await using app = await createApp({ store, logger: false, ...options });
  const message = await messageOf(app.tasks.enqueue("any", "x".repeat(length)));
  expect(message.split("pass a reference")[1]).toBe(advice);
});

test("large: signals, callbacks and the inputs of agents stay at 1 MiB", async () => {
  const waits = defineTask({ name: "waits", run: (_: string) => {} });
  const calls = Object.assign(defineTask({ name: "calls", run: (_: string) => {} }), {
    [AGENT_OF]: () => "node-1",
  });
  const options = { store: "memory:", tasks: [waits, calls], payloadBytesMax: "8MiB" };
  await using app = await createApp({ ...options, logger: false });
  const value = "x".repeat(MIB);
  const handle = await waits.delay(value);
  for (const [kind, call] of [
    ["signals", () => handle.signal(go, value)],
    ["signals", () => waits.signalOrStart("", go, value, { id: "one" })],
    ["callbacks", () => app.callbacks.complete("token", value)],
    ["agents", () => calls.delay(value)],
  ] as const) {
    const message = await messageOf(call());
    expect(message).toContain(`No setting allows more than 1 MiB for ${kind}.`);
    expect(message).not.toContain("payloadBytesMax");
  }
});
