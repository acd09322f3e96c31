import assert from "node:assert/strict";
import { describe, test } from "vitest";
import { createVirtualClock } from "../../testing/virtual-clock.ts";
import type { Answer, Request } from "./requests.ts";
import { StoreWriter } from "./writer.ts";

const outcome = { revision: 2, judged: 1, refused: [] };
const done: Answer = { ok: true, result: undefined };

function setup() {
  const clock = createVirtualClock();
  const sent: Request[][] = [];
  const held: boolean[] = [];
  const writer = new StoreWriter(clock, () => ({
    send: (requests) => sent.push([...requests]),
    hold: (awaited) => held.push(awaited),
    close: async () => {},
  }));
  const keepAlive = (lease: string) => writer.request<"keepAlive">({ op: "keepAlive", lease });
  return { clock, sent, held, writer, keepAlive };
}

describe("writer", () => {
  test("requests of one turn of the event loop are sent together and answered in order", async () => {
    const { clock, sent, held, writer, keepAlive } = setup();
    const requests = [keepAlive("a"), keepAlive("b"), keepAlive("c")];
    await clock.settle();
    assert.deepEqual(
      sent.map((each) => each.length),
      [3],
    );
    writer.settle([done, { ok: false, failure: { code: "LEASE_LOST", lease: "b" } }]);
    await requests[0];
    await assert.rejects(async () => requests[1], { code: "LEASE_LOST", lease: "b" });
    assert.deepEqual(held, [true]);
    writer.settle([done]);
    await requests[2];
    assert.deepEqual(held, [true, false]);
  });

  test("answers during closing do not let the process end early", async () => {
    const { held, writer, keepAlive } = setup();
    const request = keepAlive("a");
    const closed = writer.close();
    writer.settle([done]);
    writer.settle([]);
    await request;
    await closed;
    assert.deepEqual(held, [true]);
  });

  test("a late answer fails its call as unknown, and later ones keep their order", async () => {
    const { clock, writer, keepAlive } = setup();
    const late = assert.rejects(keepAlive("a"), { code: "STORE_UNAVAILABLE", applied: "unknown" });
    await clock.advance(20_000);
    await late;
    const next = keepAlive("b");
    writer.settle([{ ok: false, failure: { code: "LEASE_LOST", lease: "a" } }, done]);
    await next;
    assert.equal(clock.untilNextTimer() !== undefined, true);
    await clock.advance(2_000);
    assert.equal(clock.untilNextTimer(), undefined);
  });

  test("when the loop is lost, waiting calls are unknown and later ones not applied", async () => {
    const { clock, writer, keepAlive } = setup();
    const waiting = assert.rejects(keepAlive("a"), {
      code: "STORE_UNAVAILABLE",
      applied: "unknown",
      message: /stopped: it broke/,
    });
    await clock.settle();
    writer.lose("it broke");
    await waiting;
    await assert.rejects(keepAlive("b"), { code: "STORE_UNAVAILABLE", applied: "no" });
  });

  test("too many bytes are refused, but one commit always fits", async () => {
    const { writer } = setup();
    const commit = (bytes: number) =>
      writer.request<"commit">({
        op: "commit",
        packed: { count: 1, bytes: new Uint8Array(bytes), leases: [] },
      });
    const first = commit(80_000_000);
    await assert.rejects(commit(1), { code: "STORE_BUSY", applied: "no" });
    writer.settle([{ ok: true, result: outcome }]);
    assert.equal(await first, outcome);
  });
});
