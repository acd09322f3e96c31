/** Workers and agents of a world, in virtual time, with direct calls in place of gRPC. */
import { EventEmitter } from "node:events";
import { Metadata, status } from "@grpc/grpc-js";
import { Agent } from "../../../src/kinds/rpc/agent.ts";
import type { AgentClient, Dial } from "../../../src/kinds/rpc/agent-connection.ts";
import { AgentDirectory } from "../../../src/kinds/rpc/agent-directory.ts";
import { resolveAgentOptions } from "../../../src/kinds/rpc/agent-options.ts";
import type { AgentHandlers } from "../../../src/kinds/rpc/agent-server.ts";
import type { AgentCall, AgentOptions } from "../../../src/kinds/rpc/index.ts";
import type { CallStream } from "../../../src/kinds/rpc/outbox.ts";
import type { CallRequest, CancelRequest } from "../../../src/kinds/rpc/protocol.ts";
import type { Store } from "../../../src/store/store.ts";
import { StoreDeniedError } from "../../../src/store/store-errors.ts";
import type { RegisteredTask } from "../../../src/task/define/task.ts";
import type { World } from "../../support/world.ts";
import type { Work } from "./cluster.ts";

type Answer = (error: Error | null, response?: object) => void;

function failure(code: status, details: string): Error {
  return Object.assign(new Error(details), { code, details, metadata: new Metadata() });
}

function connect(handlers: AgentHandlers | undefined, request: CallRequest): EventEmitter {
  const near = new EventEmitter();
  const reply = (name: string, value?: unknown) => queueMicrotask(() => near.emit(name, value));
  const far = Object.assign(new EventEmitter(), {
    request,
    cancelled: false,
    write: (event: unknown) => reply("data", event),
    end: () => reply("end"),
  });
  far.on("error", (said) => reply("error", Object.assign(new Error(said.details), said)));
  if (handlers) handlers.call(far as unknown as CallStream);
  else reply("error", failure(status.UNAVAILABLE, "connect ECONNREFUSED"));
  const cancel = () => {
    far.cancelled = true;
    far.emit("cancelled");
    reply("error", failure(status.CANCELLED, "Cancelled on client"));
  };
  return Object.assign(near, { cancel });
}

function dialOf(servers: ReadonlyMap<string, AgentHandlers>): Dial {
  return (address) => {
    const client = {
      close: () => {},
      makeServerStreamRequest: (...given: unknown[]) =>
        connect(servers.get(address), given[3] as CallRequest),
      makeUnaryRequest: (path: string, ...given: unknown[]) => {
        const [handlers, answer] = [servers.get(address), given.at(-1) as Answer];
        if (!handlers) return answer(failure(status.UNAVAILABLE, "connect ECONNREFUSED"));
        const isCancel = path.endsWith("Cancel");
        answer(null, isCancel ? handlers.cancel(given[2] as CancelRequest) : handlers.health());
      },
    };
    return client as unknown as AgentClient;
  };
}

/** A store as a role sees it that may not record calls. */
export function withNarrowRole(
  store: Store,
  Denied: new (message: string, ...rest: never[]) => Error = StoreDeniedError,
): Store {
  const commit = store.commit.bind(store);
  store.commit = async (parts) => {
    const isDenied = parts.some(({ writes }) => writes.some(({ key }) => key.startsWith("node/")));
    if (isDenied) throw new Denied("permission denied");
    return commit(parts);
  };
  return store;
}

/** Each agent has the method `work`, which runs until the test ends it or it is told to stop. */
export function createFleet(world: World) {
  const { clock, random } = world;
  const servers = new Map<string, AgentHandlers>();
  const dial = dialOf(servers);
  const agents: Agent[] = [];
  const works: Work[] = [];
  const streams: CallStream[] = [];

  const startAgent = async (name: string, store: Store, more: Partial<AgentOptions> = {}) => {
    const work = (input: unknown, call: AgentCall) => {
      const end = Promise.withResolvers<unknown>();
      works.push({ node: name, input, call, end });
      call.signal.addEventListener("abort", () => end.reject(call.signal.reason));
      return end.promise;
    };
    const given = { store, name, methods: { work }, drain: 0, clock, random };
    const agent = new Agent(resolveAgentOptions({ ...given, idle: false, ...more }), store, dial);
    agents.push(agent);
    const address = `${name}:4600`;
    const listen = async (handlers: AgentHandlers) => {
      const call = (stream: CallStream) => {
        streams.push(stream);
        handlers.call(stream);
      };
      servers.set(address, { ...handlers, call });
      return { address, close: async () => void servers.delete(address) };
    };
    return world.drive(agent.start(listen));
  };

  const startWorker = async (tasks: readonly RegisteredTask[], decorate = (it: Store) => it) => {
    const app = await world.app(tasks, { decorate });
    AgentDirectory.of(app.checkedStore, { clock, random, dial });
    const worker = app.createWorker({ concurrency: 10, drain: 0, idle: false });
    await world.drive(worker.start());
    return { app, worker };
  };

  const stopAgents = async () => {
    await world.drive(Promise.all(agents.map((agent) => agent.stop())));
  };

  return {
    works,
    servers,
    startAgent,
    startWorker,
    /** The agents lose the connections of their calls, as when the workers die. */
    dropCalls: () => {
      for (const stream of streams.splice(0)) {
        Object.assign(stream, { cancelled: true }).emit("cancelled");
      }
    },
    /** The call with this number, once it has begun. */
    begun: async (count: number) => {
      await world.until(() => works.length >= count);
      return works[count - 1] as Work;
    },
    stopAgents,
    [Symbol.asyncDispose]: stopAgents,
  };
}
