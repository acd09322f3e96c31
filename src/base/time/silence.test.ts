import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { expect, test, vi } from "vitest";
import { VirtualClock } from "../../testing/virtual-clock.ts";
import { systemClock } from "./clock.ts";
import { limitSilence, SilenceLimits } from "./silence.ts";

test("silence: an answer that keeps arriving is awaited, up to the overall limit", async () => {
  const clock = new VirtualClock();
  let heardAt = 0;
  const over: number[] = [];
  const began = clock.monotonic();
  const note = () => over.push(clock.monotonic() - began);
  limitSilence(clock, { ms: 100 }, note);
  limitSilence(clock, { ms: 100, heardAt: () => heardAt }, note);
  limitSilence(clock, { ms: 100, heardAt: () => heardAt, mostMs: 250 }, note);
  limitSilence(clock, { ms: 100 }, note)();
  for (let n = 0; n < 4; n += 1) {
    await clock.advance(90);
    heardAt = clock.monotonic();
  }
  await clock.advance(1_000);
  expect(over).toEqual([100, 250, 460]);
});

test("silence: an answer that arrived while the event loop was blocked counts", async () => {
  const server = createServer((socket) => {
    socket.on("error", () => {});
    socket.on("data", () => socket.write("answer"));
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const socket = connect((server.address() as AddressInfo).port, "127.0.0.1");
  await once(socket, "connect");
  // The other end runs in this thread, too, so both are blocked.
  const heard = await new Promise<string>((resolve) => {
    const cancel = limitSilence(systemClock, { ms: 200 }, () => resolve("nothing"));
    socket.once("data", (bytes) => {
      cancel();
      resolve(String(bytes));
    });
    socket.write("question");
    for (const end = performance.now() + 600; performance.now() < end;);
  });
  expect(heard).toBe("answer");
  socket.destroy();
  server.close();
});

test("silence: a process that is always busy notices it, too", { tags: "long" }, async () => {
  let over = false;
  limitSilence(systemClock, { ms: 20 }, () => {
    over = true;
  });
  for (let times = 0; !over; times += 1) {
    expect(times).toBeLessThan(20);
    for (const end = performance.now() + 300; performance.now() < end;);
    await new Promise((resolve) => setImmediate(resolve));
  }
});

test("silence: waits that share a timer end when each would alone", async () => {
  const clock = new VirtualClock();
  const limits = new SilenceLimits(clock);
  const began = clock.monotonic();
  const over: Record<string, number> = {};
  const noting = (name: string) => () => {
    over[name] = clock.monotonic() - began;
  };
  limits.limit({ ms: 100 }, noting("first"));
  await clock.advance(10);
  limits.limit({ ms: 100 }, noting("later"));
  limits.limit({ ms: 100 }, noting("answered"))();
  const answer = limits.limit({ ms: 200 }, noting("answered late"));
  limits.limit({ ms: 100, mostMs: 20 }, noting("shorter"));
  limits.limit({ ms: 100, heardAt: () => began + 50 }, noting("heard"));
  await clock.advance(150);
  answer();
  await clock.advance(1_000);
  expect(over).toEqual({ shorter: 30, first: 100, later: 110, heard: 150 });
});

test("silence: a shared timer that was lost is replaced", async () => {
  const clock = new VirtualClock();
  const limits = new SilenceLimits(clock);
  const after = vi.spyOn(clock, "after").mockReturnValueOnce(() => {});
  limits.limit({ ms: 100 }, () => {})();
  after.mockRestore();
  await clock.advance(100);
  const over = vi.fn();
  limits.limit({ ms: 100 }, over);
  await clock.advance(101);
  expect(over).toHaveBeenCalledOnce();
});
