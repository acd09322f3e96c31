import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { type Link, monotonicMs } from "./link.ts";

const HOST = "127.0.0.1";

/** A TCP relay on the loopback address. */
export interface Relay {
  readonly port: number;
  /** The payload so far, in both directions. */
  bytes(): number;
  /** The part of it that the server has sent. */
  receivedBytes(): number;
  close(): void;
}

/** Starts a relay to `port` over `link`. `onConnect` gets each socket to the server. */
export async function startRelay(
  port: number,
  link: Link,
  onConnect: (server: Socket) => void = () => {},
): Promise<Relay> {
  const sockets = new Set<Socket>();
  let bytes = 0;
  let receivedBytes = 0;
  const forward = (from: Socket, to: Socket, openAt: number) => {
    const inOrder = createDelayQueue();
    const later = (act: () => void) => inOrder(link.carry(Math.max(openAt, monotonicMs())), act);
    sockets.add(from);
    from.on("error", () => {});
    from.on("data", (data) => {
      bytes += data.length;
      later(() => to.write(data));
    });
    from.on("close", () => {
      sockets.delete(from);
      later(() => to.end());
    });
  };
  const listener = createServer({ noDelay: true }, (client) => {
    const server = connect({ host: HOST, port, noDelay: true });
    onConnect(server);
    server.on("data", (data) => {
      receivedBytes += data.length;
    });
    // The handshake of TCP takes a round trip.
    const openAt = link.carry(link.carry(monotonicMs()));
    forward(client, server, openAt);
    forward(server, client, openAt);
  });
  await once(listener.listen(0, HOST), "listening");
  return {
    port: (listener.address() as AddressInfo).port,
    bytes: () => bytes,
    receivedBytes: () => receivedBytes,
    close: () => {
      listener.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}

/** Returns a function that runs actions in the order of its calls, and none before its time. */
function createDelayQueue(): (at: number, act: () => void) => void {
  const waiting: { readonly at: number; readonly act: () => void }[] = [];
  const flush = () => {
    while (waiting[0] && waiting[0].at <= monotonicMs()) waiting.shift()?.act();
    if (waiting[0]) setTimeout(flush, Math.max(1, Math.ceil(waiting[0].at - monotonicMs())));
  };
  return (at, act) => {
    if (waiting.push({ at, act }) === 1) flush();
  };
}
