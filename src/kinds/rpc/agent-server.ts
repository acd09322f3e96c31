/** The gRPC server of an agent. It picks up renewed TLS certificates without a restart. */

import type { Http2Server, ServerHttp2Session } from "node:http2";
import type { SecureContextOptions } from "node:tls";
import {
  Server,
  ServerCredentials,
  type ServerUnaryCall,
  type ServiceDefinition,
  type sendUnaryData,
} from "@grpc/grpc-js";
import { onAbort } from "../../base/async/aborted.ts";
import { within } from "../../base/async/within.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import type { TlsFiles, TlsMaterial } from "../../base/security/tls-files.ts";
import { addressText } from "../../base/text/address-text.ts";
import type { CancelTimer, Clock } from "../../base/time/clock.ts";
import type { ResolvedAgentOptions } from "./agent-options.ts";
import type { CallStream } from "./outbox.ts";
import {
  AGENT_SERVICE,
  type CancelRequest,
  type HealthResponse,
  MESSAGE_BYTES_MAX,
} from "./protocol.ts";

const CLOSE_MS = 1_000;

/** What answers the calls of `agent.proto`. */
export interface AgentHandlers {
  call(stream: CallStream): void;
  cancel(request: CancelRequest): { readonly found: boolean };
  health(): HealthResponse;
  /** Called when the server has begun to use a renewed certificate. */
  renewed?(): void;
}

/** A server that listens. */
export interface AgentServer {
  /** The address for callers. */
  readonly address: string;
  /** From now on, neither the server nor its connections keep the process alive. */
  unref?(): void;
  close(): Promise<void>;
}

/** Starts a server. The simulation replaces this function to use a simulated network. */
export type Listen = (
  handlers: AgentHandlers,
  options: ResolvedAgentOptions,
  stop: AbortSignal,
) => Promise<AgentServer>;

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) for an address that cannot be listened on. */
export const listenByGrpc: Listen = async (handlers, options, stop) => {
  const { clock, advertise } = options;
  const credentials = agentCredentials(options.tls, clock, stop, () => handlers.renewed?.());
  const server = new Server({
    "grpc.max_receive_message_length": MESSAGE_BYTES_MAX,
    // Detects a worker that disappeared without closing its connection.
    "grpc.keepalive_time_ms": 10_000,
    "grpc.keepalive_timeout_ms": 20_000,
  });
  server.addService(AGENT_SERVICE as unknown as ServiceDefinition, {
    Call: handlers.call,
    Cancel: ({ request }: ServerUnaryCall<CancelRequest, object>, answer: sendUnaryData<object>) =>
      answer(null, handlers.cancel(request)),
    Health: (_call: unknown, answer: sendUnaryData<object>) => answer(null, handlers.health()),
  });
  const bound = Promise.withResolvers<number>();
  const at = addressText(options.listen);
  server.bindAsync(at, credentials, (error, port) => {
    if (error === null) return bound.resolve(port);
    const text = `address must be one the agent can listen on; listening on ${at} failed: ${error.message}`;
    bound.reject(new InvalidOptionsError(text, { cause: error }));
  });
  const port = await bound.promise;
  return {
    address: addressText({ host: advertise.host, port: advertise.port ?? port }),
    unref: () => unref(server),
    close: async () => {
      await within(new Promise((closed) => server.tryShutdown(closed)), { ms: CLOSE_MS, clock });
      server.forceShutdown();
    },
  };
};

/**
 * A private field of grpc-js's `Server`. It is the only way to reach the sockets in order to unref
 * them. If a version lacks the field, the sockets keep the process alive.
 */
interface Listening {
  readonly http2Servers?: ReadonlyMap<Http2Server, { sessions: Iterable<ServerHttp2Session> }>;
}

function unref(server: Server): void {
  for (const [listener, { sessions }] of (server as unknown as Listening).http2Servers ?? []) {
    listener.unref();
    listener.on("session", (session) => session.unref());
    for (const session of sessions) session.unref();
  }
}

/** How soon an agent uses a renewed certificate. */
const POLL_MS = 5_000;

/** An internal method of grpc-js's credentials that swaps the certificate of a running server. */
interface Renewable {
  updateSecureContextOptions?(options: SecureContextOptions): void;
}

/**
 * The TLS credentials of an agent. Until `signal` aborts, its files are checked for renewed
 * certificates; existing connections are not affected.
 */
function agentCredentials(
  tls: TlsFiles | undefined,
  clock: Clock,
  signal: AbortSignal,
  renewed: () => void,
): ServerCredentials {
  let current = tls?.();
  if (current?.cert === undefined || current.key === undefined) {
    return ServerCredentials.createInsecure();
  }
  const pair = { private_key: current.key, cert_chain: current.cert };
  const checksClients = current.ca !== undefined;
  const credentials = ServerCredentials.createSsl(current.ca ?? null, [pair], checksClients);
  const renewable = credentials as unknown as Renewable;
  let cancelTimer: CancelTimer;
  const checkRenewal = () => {
    // `tls` returns the same object for as long as the files are unchanged.
    const now: TlsMaterial | undefined = tls?.();
    if (now !== current && now !== undefined) {
      renewable.updateSecureContextOptions?.(now);
      renewed();
    }
    current = now;
    cancelTimer = clock.after(POLL_MS, checkRenewal);
  };
  checkRenewal();
  onAbort(signal, () => cancelTimer());
  return credentials;
}
