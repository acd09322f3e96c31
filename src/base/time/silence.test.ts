import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { expect, test } from "vitest";
import { VirtualClock } from "../../testing/virtual-clock.ts";
import { systemClock } from "./clock.ts";
import { limitSilence } from "./silence.ts";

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
    for (const end = performance.now() + 600; performance.now() < end; );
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
    for (const end = performance.now() + 300; performance.now() < end; );
    await new Promise((resolve) => setImmediate(resolve));
  }
});
