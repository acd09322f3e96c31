import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";

const HOST = "127.0.0.1";

/** A TCP relay on the loopback address. */
export interface Relay {
  readonly port: number;
  /** The payload so far, in both directions. */
  bytes(): number;
  close(): void;
}

/** Starts a relay to `port` that adds `roundTripMs`. `onConnect` gets each socket to the server. */
export async function startRelay(
  port: number,
  roundTripMs: number,
  onConnect: (server: Socket) => void = () => {},
): Promise<Relay> {
  const sockets = new Set<Socket>();
  let bytes = 0;
  // Timers of the same length fire in order.
  const later = (act: () => void) => (roundTripMs > 0 ? setTimeout(act, roundTripMs / 2) : act());
  const forward = (from: Socket, to: Socket) => {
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
    forward(client, server);
    forward(server, client);
  });
  await once(listener.listen(0, HOST), "listening");
  return {
    port: (listener.address() as AddressInfo).port,
    bytes: () => bytes,
    close: () => {
      listener.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}
