import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { test } from "vitest";
import { LinkProxy } from "../../../chaos/network/link-proxy.ts";
import { ClientLinks } from "../../../chaos/network/links.ts";

/** Says what it hears, through a proxy. */
async function startEcho(links: ClientLinks) {
  const sockets = new Set<Socket>();
  const server = createServer((socket) => {
    sockets.add(socket.on("error", () => {}));
    socket.pipe(socket);
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const target = { host: "127.0.0.1", port: (server.address() as AddressInfo).port };
  const proxy = await LinkProxy.start(target, {
    flow: (_source, direction) => links.flow(links.proxies.indexOf(proxy), direction),
    refuses: () => links.refused,
  });
  links.proxies.push(proxy);
  return {
    sockets,
    call: () => connect(proxy.address).on("error", () => {}),
    async [Symbol.asyncDispose]() {
      await proxy[Symbol.asyncDispose]();
      for (const socket of sockets) socket.destroy();
      server.close();
    },
  };
}

test("a half-open connection is silent, and a new one is not", async () => {
  const links = new ClientLinks();
  await using echo = await startEcho(links);
  const caller = echo.call();
  caller.write("one");
  await once(caller, "data");
  const [served] = echo.sockets;
  const lost = new Promise((resolve) => served?.once("close", resolve));
  assert.equal(links.halve(), 1);
  await lost;
  caller.on("data", () => assert.fail("It is heard."));
  caller.write("two");
  const other = echo.call();
  other.write("three");
  const [heard] = await once(other, "data");
  assert.equal(String(heard), "three");
  assert.equal(caller.readyState, "open");
});

test("a severed way holds what is said until it is whole again; the others pass", async () => {
  const links = new ClientLinks();
  await using first = await startEcho(links);
  await using second = await startEcho(links);
  const [held, free] = [first.call(), second.call()];
  links.severed = 0;
  links.apply();
  held.write("held");
  free.write("free");
  assert.equal(String((await once(free, "data"))[0]), "free");
  assert.equal(held.bytesRead, 0);
  links.severed = undefined;
  links.apply();
  assert.equal(String((await once(held, "data"))[0]), "held");
});
