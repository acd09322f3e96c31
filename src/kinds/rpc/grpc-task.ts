/**
 * Defines `grpcTask`, a ready-made task that calls a method of any gRPC service. The options are
 * validated and the service definition is loaded once, when the task is defined. Each attempt then
 * computes the address and the request from its input, and makes the call on a pooled connection.
 */
import type { StandardSchemaV1 } from "@standard-schema/spec";
import { InvalidOptionsError } from "../../base/errors.ts";
import { readTls } from "../../base/security/tls-files.ts";
import { type Duration, durationMs } from "../../base/time/duration.ts";
import { requireKnownKeys, requireText, shown } from "../../base/values/options.ts";
import {
  type BaseTask,
  defineTask,
  TASK_OPTIONS,
  type TaskContext,
  type TaskDefinition,
} from "../../task/define/task-kind.ts";
import { ClientPool } from "./client-pool.ts";
import { callGrpc, encodedRequest, FIELDS, type GrpcTarget, requestMetadata } from "./grpc-call.ts";
import { type GrpcMessage, type GrpcServiceOptions, loadMethod } from "./grpc-service.ts";
import { type GrpcVerdicts, requireVerdicts } from "./grpc-status.ts";
import type { RpcTlsOptions } from "./rpc-task.ts";

/** Options of {@link grpcTask}. */
export interface GrpcTaskOptions<In, Parsed, Out, Progress>
  extends Omit<TaskDefinition<Parsed, Out, Progress>, "run" | "replay">,
    GrpcServiceOptions {
  /** Checks the input when the task is enqueued and again before the service is called. */
  readonly input?: StandardSchemaV1<In, Parsed> | undefined;
  /** The address of the service as `host:port`, or a function that computes it from the input. */
  readonly address: string | ((input: Parsed) => string);
  /** Computes the request from the input. Default: the input, which must then be an object. */
  readonly request?: ((input: Parsed, context: TaskContext<Progress>) => GrpcMessage) | undefined;
  /**
   * For methods that answer with a stream: receives each message as it comes, for example to report
   * progress; the last one is then the answer. Without it the answer is the list of all messages,
   * of which there may be up to 1,000.
   */
  readonly onMessage?: ((message: GrpcMessage, context: TaskContext<Progress>) => void) | undefined;
  /** Computes the result from the answer, a message or a list of them. Default: the answer. */
  readonly response?: { call(answer: unknown): Out }["call"] | undefined;
  /** Sent with the request, besides the trace context and etask's own `etask-*` entries. */
  readonly metadata?:
    | ((input: Parsed, context: TaskContext<Progress>) => Readonly<Record<string, string>>)
    | undefined;
  /**
   * Longest duration of a call, which is also sent to the service; the call is then cancelled. From
   * 10 ms to 24 days. Default: that of the attempt.
   */
  readonly deadline?: Duration | undefined;
  /** Which statuses to retry. See the guide for the defaults. */
  readonly statuses?: GrpcVerdicts | undefined;
  /** Use TLS; `{}` trusts the authorities of Node.js. */
  readonly tls?: RpcTlsOptions | undefined;
}

const SERVICE_OPTIONS = ["proto", "includeDirs", "descriptor", "service", "method", "address"];
const FUNCTION_OPTIONS = ["request", "onMessage", "response", "metadata"];
const OWN_OPTIONS = [...SERVICE_OPTIONS, ...FUNCTION_OPTIONS, "deadline", "statuses", "tls"];
const OPTIONS = ["name", "input", "progress", ...OWN_OPTIONS, ...TASK_OPTIONS];
const ADDRESS_LENGTH_MAX = 300;
const DEADLINE_MS_MAX = 24 * 86_400_000;

/**
 * A task that calls a method of any gRPC service, one that answers with one message or with a
 * stream of them.
 *
 * ```ts
 * const createVolume = grpcTask({
 *   name: "volume.create",
 *   input: z.object({ pool: z.string(), gib: z.number() }),
 *   proto: "proto/storage.proto",
 *   service: "storage.v1.Volumes",
 *   method: "Create",
 *   address: (input) => `${input.pool}:443`,
 *   tls: {},
 *   retry: { attempts: 5 },
 * });
 * ```
 *
 * Statuses that no repetition can resolve fail the task at once, others only the attempt
 * (`RPC_FAILED`, `RPC_UNAVAILABLE`); a server's `grpc-retry-pushback-ms` is respected. The metadata
 * `etask-idempotency-key` is the task's `ctx.idempotencyKey`.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when an option is not allowed, the description
 *   cannot be read, or there is no such service or method.
 */
export function grpcTask<In = void, Out = unknown, Progress = unknown, Parsed = In>(
  given: GrpcTaskOptions<In, Parsed, Out, Progress>,
): BaseTask<In, Out, Progress> {
  requireKnownKeys("grpcTask", given, OPTIONS);
  const { service, method, address, deadline, statuses, tls, ...rest } = given;
  const target: GrpcTarget = {
    method: loadMethod(given),
    name: `${service}/${method}`,
    rules: {
      // If the input itself is the request and also feeds `address` or `metadata`, it may have
      // fields that are not meant for the service. Those are dropped instead of rejected.
      spare: !given.request && (typeof address === "function" || given.metadata !== undefined),
      mapsAreLists: given.descriptor !== undefined,
    },
    verdicts: requireVerdicts(statuses),
    deadlineMs:
      deadline === undefined ? undefined : durationMs("deadline", deadline, 10, DEADLINE_MS_MAX),
  };
  requireFunctions(given, target);
  if (typeof address !== "function") requireText("address", address, ADDRESS_LENGTH_MAX);
  // Preload the module that checks requests, because a deploy may remove its file before the first
  // call. If loading fails, that call reports the error.
  FIELDS.load().catch(() => {});
  const pool = new ClientPool(tls && readTls(tls));
  const { proto, includeDirs, descriptor, request, onMessage, response, metadata, ...own } = rest;
  const definition: TaskDefinition<Parsed, Out, Progress> & {
    input?: StandardSchemaV1 | undefined;
  } = {
    ...own,
    run: async (input, context) => {
      const at = typeof address === "function" ? address(input) : address;
      requireText("address", at, ADDRESS_LENGTH_MAX);
      const message = request ? request(input, context) : (input ?? {});
      const body = await encodedRequest(target, message);
      const answer = await pool.use(at, (client) =>
        callGrpc(target, {
          client,
          address: at,
          body,
          metadata: requestMetadata(metadata?.(input, context) ?? {}, context),
          signal: context.signal,
          onMessage: onMessage && ((message) => onMessage(message, context)),
        }),
      );
      return (response ? response(answer) : answer) as Out;
    },
  };
  // Producers see the input's type before validation, handlers the type after it.
  return defineTask(definition) as unknown as BaseTask<In, Out, Progress>;
}

/** Checks that the callback options are functions, and that `onMessage` has a stream to read. */
function requireFunctions(given: object, { method, name }: GrpcTarget): void {
  for (const option of FUNCTION_OPTIONS) {
    const value = (given as Record<string, unknown>)[option];
    if (value === undefined || typeof value === "function") continue;
    throw new InvalidOptionsError(`${option} must be a function; got ${shown(value)}.`);
  }
  if (method.responseStream || Object(given).onMessage === undefined) return;
  throw new InvalidOptionsError(
    `onMessage only applies to streaming methods; ${name} returns a single message.`,
  );
}
