import { expect, test } from "vitest";
import type { TlsFiles } from "../../../src/base/security/tls-files.ts";
import type { Dial } from "../../../src/kinds/rpc/agent-connection.ts";
import { ConnectionCache } from "../../../src/kinds/rpc/connection-cache.ts";

test("discarding a replaced connection keeps its successor, and each is closed once", () => {
  const closed: number[] = [];
  let dialed = 0;
  const dial = () => {
    const number = ++dialed;
    return { close: () => closed.push(number) };
  };
  const cache = new ConnectionCache(dial as unknown as Dial);
  let material = {};
  const tls = (() => material) as unknown as TlsFiles;
  const old = cache.get("agent", tls);
  material = {};
  const renewed = cache.get("agent", tls);
  cache.discard(tls, old);
  expect(cache.get("agent", tls)).toBe(renewed);
  cache.discard(tls, renewed);
  expect(cache.get("agent", tls)).not.toBe(renewed);
  cache.closeAll();
  expect(closed).toEqual([1, 2, 3]);
});
