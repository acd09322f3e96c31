/** Wraps the gRPC client with which a process calls an agent, or asks for its health. */
import { type Client, type ClientReadableStream, Metadata } from "@grpc/grpc-js";
import type { MethodDefinition } from "@grpc/proto-loader";
import type { Runtime } from "../../base/async/loop.ts";
import type { TlsMaterial } from "../../base/security/tls-files.ts";
import type { Clock } from "../../base/time/clock.ts";
import { createGrpcClient } from "./grpc-client.ts";
import {
  AGENT_SERVICE,
  type CallEvent,
  type CallRequest,
  type CancelRequest,
  type HealthResponse,
  traceMetadata,
} from "./protocol.ts";

const ANSWER_MS_MAX = 2_000;

/** The part of a gRPC client that a connection uses. */
export type AgentClient = Pick<Client, "makeServerStreamRequest" | "makeUnaryRequest" | "close">;

/** Creates the client for an address. The simulation replaces it to use a simulated network. */
export type Dial = (address: string, tls: TlsMaterial | undefined) => AgentClient;

/** The clock, random source and network that code needs in order to call agents. */
export interface DialRuntime extends Runtime {
  readonly dial: Dial;
}

/** Creates a real client. */
export const dialByGrpc: Dial = createGrpcClient;

/** One connection to an agent, with a method for each of its gRPC calls. */
export class AgentConnection implements Disposable {
  readonly #client: AgentClient;

  constructor(address: string, tls: TlsMaterial | undefined, dial: Dial = dialByGrpc) {
    this.#client = dial(address, tls);
  }

  call(request: CallRequest): ClientReadableStream<CallEvent> {
    const { path, requestSerialize, responseDeserialize } = AGENT_SERVICE.Call;
    return this.#client.makeServerStreamRequest(
      path,
      requestSerialize,
      responseDeserialize,
      request,
      traceMetadata(request.headers),
      {},
    );
  }

  /** Tells the handler of a call to stop; waits up to 2 s for an answer. @throws ServiceError */
  cancel(request: CancelRequest, clock: Clock): Promise<{ readonly found: boolean }> {
    return this.#unaryRequest(AGENT_SERVICE.Cancel, request, clock, ANSWER_MS_MAX);
  }

  /** Asks for the agent's state; waits up to `timeoutMs`, by default 2 s. @throws ServiceError */
  health(clock: Clock, timeoutMs: number = ANSWER_MS_MAX): Promise<HealthResponse> {
    return this.#unaryRequest(AGENT_SERVICE.Health, {}, clock, timeoutMs);
  }

  /** Calls under way fail. */
  close(): void {
    this.#client.close();
  }

  [Symbol.dispose](): void {
    this.close();
  }

  #unaryRequest<Request, Response>(
    { path, requestSerialize, responseDeserialize }: MethodDefinition<Request, Response>,
    request: Request,
    clock: Clock,
    timeoutMs: number,
  ): Promise<Response> {
    return new Promise((resolve, reject) => {
      const deadline = clock.now() + timeoutMs;
      this.#client.makeUnaryRequest(
        path,
        requestSerialize,
        responseDeserialize,
        request,
        new Metadata(),
        { deadline },
        (error, response) => (response === undefined ? reject(error) : resolve(response)),
      );
    });
  }
}
