/**
 * The connections between workers and agents in a simulated world, in place of gRPC. Messages of
 * one stream keep their order. A connection breaks when a process at one end has died; while an
 * address is silent, nothing arrives there or from there, not even that.
 */
import { EventEmitter } from "node:events";
import { Metadata, status } from "@grpc/grpc-js";
import type { AgentClient, Dial } from "../../src/kinds/rpc/agent-connection.ts";
import type { AgentHandlers, Listen } from "../../src/kinds/rpc/agent-server.ts";
import type { CallStream } from "../../src/kinds/rpc/outbox.ts";
import type { CallRequest, CancelRequest } from "../../src/kinds/rpc/protocol.ts";
import type { Chance } from "../engine/chance.ts";
import { EPOCH_MS } from "../engine/life-clock.ts";
import type { Life, Scheduler } from "../engine/scheduler.ts";

const POLL_MS = 100;

interface Server {
  readonly life: Life;
  readonly handlers: AgentHandlers;
}

interface Stream {
  readonly address: string;
  isBroken(): boolean;
  break(): void;
}

/** All connections of a world. */
export class Wires {
  readonly #scheduler: Scheduler;
  readonly #chance: Chance;
  readonly #servers = new Map<string, Server>();
  readonly #silentUntil = new Map<string, number>();
  /** By address and direction, when the last message arrives. */
  readonly #lastAt = new Map<string, number>();
  readonly #streams = new Set<Stream>();

  constructor(scheduler: Scheduler, chance: Chance) {
    this.#scheduler = scheduler;
    this.#chance = chance;
    const look = () => {
      for (const stream of this.#streams) if (stream.isBroken()) stream.break();
      scheduler.after(POLL_MS, look, { wakes: false });
    };
    look();
  }

  /** Delays all messages to and from an address. */
  silence(address: string, ms: number): void {
    this.#silentUntil.set(address, this.#scheduler.now + ms);
  }

  /** When the last silence of an address ends. */
  silentUntil(address: string): number {
    return this.#silentUntil.get(address) ?? 0;
  }

  /** Breaks the connections to an address. */
  reset(address: string): void {
    for (const stream of this.#streams) if (stream.address === address) stream.break();
  }

  listenFor(life: Life, address: string): Listen {
    return async (handlers) => {
      this.#servers.set(address, { life, handlers });
      const close = async () => {
        this.#servers.delete(address);
        this.reset(address);
      };
      return { address, close };
    };
  }

  dialFor(life: Life): Dial {
    return (address) =>
      ({
        close: () => {},
        makeServerStreamRequest: (
          _path: string,
          _to: unknown,
          _from: unknown,
          request: CallRequest,
        ) => this.#call(life, address, request),
        makeUnaryRequest: (...given: unknown[]) => {
          const [path, , , request, , { deadline }, answer] = given as Unary;
          this.#ask(life, address, deadline, answer, ({ cancel, health }) =>
            path.endsWith("Cancel") ? cancel(request) : health(),
          );
        },
      }) as unknown as AgentClient;
  }

  #send(address: string, way: "to" | "from", life: Life | undefined, arrive: () => void): void {
    const { now } = this.#scheduler;
    const earliest = Math.max(
      this.#lastAt.get(`${way} ${address}`) ?? 0,
      this.silentUntil(address),
    );
    const at = Math.max(now + this.#chance.between(0.1, 2), earliest + 0.001);
    this.#lastAt.set(`${way} ${address}`, at);
    this.#scheduler.after(at - now, () => (life ? this.#deliver(life, arrive) : arrive()), {
      wakes: !life,
    });
  }

  /** A process that was paused reads its messages in the order in which they came. */
  #deliver(life: Life, arrive: () => void): void {
    const inbox = INBOXES.get(life) ?? [];
    INBOXES.set(life, inbox);
    inbox.push(arrive);
    this.#scheduler.after(0, () => inbox.shift()?.(), { life });
  }

  #reach(client: Life, address: string, refused: () => void, reached: (server: Server) => void) {
    this.#send(address, "to", undefined, () => {
      const server = this.#servers.get(address);
      if (server && !server.life.dead) reached(server);
      else this.#send(address, "from", client, refused);
    });
  }

  #ask(
    client: Life,
    address: string,
    deadline: number,
    answer: Unary[6],
    handle: (handlers: AgentHandlers) => object,
  ): void {
    let isOpen = true;
    const end = (error: Error | null, response?: object) => {
      if (isOpen) answer(error, response);
      isOpen = false;
    };
    const ms = deadline - EPOCH_MS - this.#scheduler.now;
    const late = () => end(failure(status.DEADLINE_EXCEEDED, "Deadline exceeded"));
    this.#scheduler.after(ms, late, { life: client });
    this.#reach(
      client,
      address,
      () => end(REFUSED()),
      ({ life, handlers }) =>
        this.#deliver(life, () => {
          const response = handle(handlers);
          this.#send(address, "from", client, () => end(null, response));
        }),
    );
  }

  #call(client: Life, address: string, request: CallRequest): EventEmitter {
    const near = new EventEmitter();
    let isOpen = true;
    let server: Server | undefined;
    const emit = (name: "data" | "error" | "end", value?: unknown) => {
      if (!isOpen) return;
      isOpen = name === "data";
      near.emit(name, value);
      if (!isOpen) near.emit("status");
    };
    const reply = (name: "data" | "error" | "end", value?: unknown) => {
      if (name !== "data") this.#streams.delete(stream);
      this.#send(address, "from", client, () => emit(name, value));
    };
    const far = Object.assign(new EventEmitter(), {
      ...{ request, cancelled: false, writableNeedDrain: false },
      write: (event: unknown) => reply("data", event),
      end: () => reply("end"),
    });
    far.on("error", (said) => reply("error", Object.assign(new Error(said.details), said)));
    const hangUp = () =>
      this.#send(address, "to", undefined, () => {
        if (!server) return;
        this.#deliver(server.life, () => {
          far.cancelled = true;
          far.emit("cancelled");
        });
      });
    const stream: Stream = {
      address,
      isBroken: () => client.dead || server?.life.dead === true,
      break: () => {
        reply("error", failure(status.UNAVAILABLE, "Connection dropped"));
        hangUp();
      },
    };
    this.#streams.add(stream);
    this.#reach(
      client,
      address,
      () => reply("error", REFUSED()),
      (reached) => {
        server = reached;
        this.#deliver(reached.life, () => reached.handlers.call(far as unknown as CallStream));
      },
    );
    const cancel = () => {
      this.#streams.delete(stream);
      this.#deliver(client, () => emit("error", failure(status.CANCELLED, "Cancelled on client")));
      hangUp();
    };
    return Object.assign(near, { cancel });
  }
}

const INBOXES = new WeakMap<Life, (() => void)[]>();

type Unary = [
  path: string,
  serialize: unknown,
  deserialize: unknown,
  request: CancelRequest,
  metadata: unknown,
  options: { deadline: number },
  answer: (error: Error | null, response?: object) => void,
];

const REFUSED = () => failure(status.UNAVAILABLE, "connect ECONNREFUSED");

function failure(code: status, details: string): Error {
  return Object.assign(new Error(details), { code, details, metadata: new Metadata() });
}
