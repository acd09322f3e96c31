import { once } from "node:events";
import { createServer, type ServerHttp2Stream } from "node:http2";
import type { AddressInfo } from "node:net";
import { afterEach, expect, test, vi } from "vitest";
import { grpcTask } from "../../../src/kinds/rpc/index.ts";
import { run } from "../../support/attempt.ts";
import { DISKS_PROTO } from "../agents/support/disks-server.ts";

afterEach(() => {
  vi.useRealTimers();
});

/** Answers a call with an empty message, as gRPC has it on the wire. */
function answer(stream: ServerHttp2Stream): void {
  stream.respond({ ":status": 200, "content-type": "application/grpc" }, { waitForTrailers: true });
  stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" }));
  stream.end(Buffer.alloc(5));
}

test("grpc: a long call is not pinged more often than servers permit, every 5 minutes", async () => {
  const server = createServer();
  let pings = 0;
  const pinged = Promise.withResolvers<void>();
  server.on("session", (session) => {
    session.on("ping", () => {
      pings += 1;
      pinged.resolve();
    });
  });
  const calls: ServerHttp2Stream[] = [];
  let called = Promise.withResolvers<void>();
  server.on("stream", (stream: ServerHttp2Stream) => {
    calls.push(stream);
    called.resolve();
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const task = grpcTask({
    name: "disks",
    proto: DISKS_PROTO,
    service: "fleet.v1.Disks",
    method: "Format",
    address: `127.0.0.1:${port}`,
  });

  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  const slow = run(task);
  await called.promise;
  called = Promise.withResolvers();
  vi.advanceTimersByTime(300_000);
  // On the same connection, so what was sent before has come when this has.
  const next = run(task);
  await called.promise;
  expect(pings).toBe(0);
  // Less than a ping may stay without an answer.
  vi.advanceTimersByTime(45_000);
  await pinged.promise;

  for (const call of calls) answer(call);
  await Promise.all([slow, next]);
  expect(calls[0]?.session).toBe(calls[1]?.session);
  // Lets go of the connection, which is kept for a while.
  vi.advanceTimersByTime(60_000);
  server.close();
  await once(server, "close");
});
