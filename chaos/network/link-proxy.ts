/**
 * A TCP proxy on the loopback address whose connections can behave like a bad network.
 *
 * Held bytes are delivered later, in order, as TCP does after a partition, or never if the
 * connection is reset first; no byte is ever lost from the middle of a stream. So a request that
 * was given up may still arrive.
 */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";

/** What happens to the bytes in one direction. */
export type Flow = "pass" | "hold" | { readonly bytesPerSecond: number };

/** The direction of bytes, from the point of view of the connecting side. */
export type Direction = "out" | "back";

/** An address to listen on or to connect to. */
export interface Address {
  readonly host: string;
  readonly port: number;
}

/** The behaviour of connections; evaluated again at each {@link LinkProxy.apply}. */
export interface LinkRules {
  /**
   * Identifies the sender by the first bytes of a connection; `undefined` if they do not name it.
   */
  sourceOf?(first: Buffer): string | undefined;
  flow(source: string | undefined, direction: Direction): Flow;
  /** Whether new connections are reset. */
  refuses(): boolean;
}

interface Link {
  readonly client: Socket;
  readonly server: Socket;
  source: string | undefined;
  known: boolean;
  /** Whether only the client still considers it open. */
  halfOpen: boolean;
  readonly timers: Set<NodeJS.Timeout>;
}

/** An address, or a function that tells it for each new connection. */
type Target = Address | (() => Address);

/** A proxy in front of one address at a time. */
export class LinkProxy implements AsyncDisposable {
  readonly #server: Server;
  readonly #target: Target;
  readonly #rules: LinkRules;
  readonly #links = new Set<Link>();

  private constructor(server: Server, target: Target, rules: LinkRules) {
    this.#server = server;
    this.#target = target;
    this.#rules = rules;
    server.on("connection", (client) => this.#join(client));
  }

  static async start(target: Target, rules: LinkRules): Promise<LinkProxy> {
    const server = createServer({ pauseOnConnect: true });
    server.listen(0, "127.0.0.1");
    await once(server, "listening");
    return new LinkProxy(server, target, rules);
  }

  get address(): Address {
    return { host: "127.0.0.1", port: (this.#server.address() as AddressInfo).port };
  }

  /** Applies the rules to open connections. */
  apply(): void {
    for (const link of this.#links) this.#applyTo(link);
  }

  /** Resets all open connections. Returns their number. */
  reset(): number {
    const links = [...this.#links];
    for (const link of links) this.#end(link);
    return links.length;
  }

  /**
   * Makes the servers lose all open connections without notice to the clients, whose data is then
   * lost. Returns their number.
   */
  halve(): number {
    for (const link of this.#links) {
      link.halfOpen = true;
      link.server.resetAndDestroy();
      link.client.resume();
    }
    return this.#links.size;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.reset();
    this.#server.close();
    await once(this.#server, "close");
  }

  #join(client: Socket): void {
    client.on("error", () => {});
    if (this.#rules.refuses()) {
      client.resetAndDestroy();
      return;
    }
    const server = connect(typeof this.#target === "function" ? this.#target() : this.#target);
    const known = this.#rules.sourceOf === undefined;
    const source = undefined;
    const link: Link = { client, server, source, known, halfOpen: false, timers: new Set() };
    this.#links.add(link);
    for (const socket of [client, server]) {
      socket.setNoDelay(true);
      socket.on("error", () => {});
    }
    client.on("close", () => this.#end(link));
    server.on("close", () => {
      if (!link.halfOpen) this.#end(link);
    });
    client.on("data", (bytes: Buffer) => {
      if (!link.known) {
        link.source = this.#rules.sourceOf?.(bytes);
        link.known = true;
      }
      this.#pass(link, client, server, bytes, "out");
    });
    server.on("data", (bytes: Buffer) => this.#pass(link, server, client, bytes, "back"));
    this.#applyTo(link);
  }

  #pass(link: Link, from: Socket, to: Socket, bytes: Buffer, direction: Direction): void {
    if (link.halfOpen) return;
    const flow = this.#rules.flow(link.source, direction);
    if (flow === "hold") {
      from.pause();
      from.unshift(bytes);
      return;
    }
    const full = !to.write(bytes);
    if (typeof flow === "object") {
      from.pause();
      const timer = setTimeout(
        () => {
          link.timers.delete(timer);
          this.#applyTo(link);
        },
        (bytes.length / flow.bytesPerSecond) * 1_000,
      );
      link.timers.add(timer);
    } else if (full) {
      from.pause();
      to.once("drain", () => this.#applyTo(link));
    }
  }

  #applyTo(link: Link): void {
    const { client, server, source, known, halfOpen } = link;
    if (halfOpen) return;
    // The sender is known only after the first bytes.
    set(client, !known || this.#rules.flow(source, "out") !== "hold");
    set(server, this.#rules.flow(source, "back") !== "hold");
  }

  #end(link: Link): void {
    if (!this.#links.delete(link)) return;
    for (const timer of link.timers) clearTimeout(timer);
    for (const socket of [link.client, link.server]) socket.resetAndDestroy();
  }
}

function set(socket: Socket, flows: boolean): void {
  if (flows) socket.resume();
  else socket.pause();
}
