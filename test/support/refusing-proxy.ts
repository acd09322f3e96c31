import { EventEmitter, once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import type { PostgresServer } from "./postgres-server.ts";

/** Stands before PostgreSQL, and reports failures as the proxies of Supabase and Neon do. */
export class RefusingProxy implements AsyncDisposable {
  /** The words with which a login is refused, if it is. */
  refusalOf: (openCount: number) => string | undefined = () => undefined;
  /** Ends the connection of the next statement with these words. */
  failsNextWith: string | undefined;
  /** From this login on, counted from 1, none is answered. */
  silentFrom: number = Number.POSITIVE_INFINITY;
  /** The first login is forwarded only after another one was refused. */
  holdsFirst = false;
  logins = 0;
  readonly #server = createServer((client) => this.#accept(client));
  readonly #target: PostgresServer;
  readonly #clients = new Set<Socket>();
  readonly #events = new EventEmitter();
  #openCount = 0;

  private constructor(target: PostgresServer) {
    this.#target = target;
  }

  static async start(target: PostgresServer): Promise<RefusingProxy> {
    const proxy = new RefusingProxy(target);
    await once(proxy.#server.listen(0, "127.0.0.1"), "listening");
    return proxy;
  }

  get url(): string {
    const { port } = this.#server.address() as AddressInfo;
    return this.#target.url.replace(`:${this.#target.port}/`, `:${port}/`);
  }

  /** Resolves when the next client has read its refusal and hung up. */
  async refused(): Promise<void> {
    await once(this.#events, "refused");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const client of this.#clients) client.destroy();
    await once(this.#server.close(), "close");
  }

  #accept(client: Socket): void {
    this.logins += 1;
    this.#clients.add(client.on("error", () => {}));
    if (this.logins >= this.silentFrom) return;
    const refusal = this.refusalOf(this.#openCount);
    if (this.holdsFirst && this.logins === 1) void this.refused().then(() => this.#forward(client));
    else if (refusal === undefined) this.#forward(client);
    else {
      client.once("data", () => client.end(errorResponse(refusal)));
      client.on("close", () => this.#events.emit("refused"));
    }
  }

  #forward(client: Socket): void {
    this.#openCount += 1;
    const server = connect(this.#target.port, "127.0.0.1").on("error", () => client.destroy());
    server.pipe(client);
    client.on("data", (bytes) => {
      if (this.failsNextWith === undefined) server.write(bytes);
      else client.end(errorResponse(this.failsNextWith));
      this.failsNextWith = undefined;
    });
    client.on("close", () => {
      this.#openCount -= 1;
      server.destroy();
    });
  }
}

/** Unlike PostgreSQL's own errors, it has only a severity, a code and a message. */
function errorResponse(message: string): Buffer {
  const bytes = Buffer.from(`E....SFATAL\0CXX000\0M${message}\0\0`);
  bytes.writeInt32BE(bytes.length - 1, 1);
  return bytes;
}
