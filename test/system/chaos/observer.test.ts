import assert from "node:assert/strict";
import { test, vi } from "vitest";
import { askService, type Call, tellLost } from "../../../chaos/actors/calls.ts";
import { Observer } from "../../../chaos/observer.ts";
import { HANG_MS } from "../../support/hang.ts";

const MS = 60_000;

/** An observer that has heard of `agent0.1` that a method of a task runs there. */
async function watching(isFrozen: (process: string) => boolean = () => false) {
  const observer = new Observer(isFrozen);
  const url = await observer.listen();
  const over = new AbortController();
  const call = (process: string, ms = 0): Call => {
    return { ...{ id: "t1", key: "t1", fence: 1, process, ms, startedAt: 0 }, method: true };
  };
  const first = askService(url, call("agent0.1", MS), over.signal).catch(() => {});
  await vi.waitFor(() => assert.equal(observer.methods.length, 1), HANG_MS);
  return {
    observer,
    url,
    ask: (process: string) => askService(url, call(process)),
    end: async () => {
      over.abort();
      await first;
    },
    [Symbol.asyncDispose]: () => observer[Symbol.asyncDispose](),
  };
}

test.each(["agent0.1", "agent1.1"])(
  "a second method of a task, in %s, is a finding",
  async (other) => {
    await using service = await watching();
    await assert.rejects(service.ask(other), /refuses/);
    const [found] = service.observer.findings(0);
    assert.equal(found?.invariant, "A1");
    assert.match(found?.what ?? "", /one too many .* t1 in agent0\.1 \(1\), t1 in agent/);
  },
);

test("a method may begin when the one before it has ended", async () => {
  await using service = await watching();
  await service.end();
  await service.ask("agent1.1");
  assert.deepEqual(service.observer.findings(0), []);
  assert.equal(
    service.observer.methods.some(({ beside }) => beside),
    false,
  );
});

test("a method may run beside one of an agent that is frozen, but not in that agent", async () => {
  await using service = await watching((process) => process === "agent0.1");
  await service.ask("agent1.1");
  assert.deepEqual(service.observer.findings(0), []);
  assert.deepEqual(
    service.observer.methods.map(({ beside }) => beside),
    [false, true],
  );
  await assert.rejects(service.ask("agent0.1"), /refuses/);
});

test("a method may run beside one of an agent that has lost its lease", async () => {
  await using service = await watching();
  await tellLost("agent0.1", service.url);
  await service.ask("agent1.1");
  assert.deepEqual(service.observer.findings(0), []);
});
