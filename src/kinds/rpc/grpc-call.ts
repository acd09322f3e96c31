/**
 * Makes the gRPC call of a `grpcTask`, whose method may answer with one message or with a stream.
 * Aborting the attempt cancels the call, and a status other than OK becomes one of etask's errors.
 */
import { AsyncResource } from "node:async_hooks";
import type { CallOptions, Client, Metadata, ServiceError } from "@grpc/grpc-js";
import { OnDemand } from "../../base/async/on-demand.ts";
import { messageOf } from "../../base/errors.ts";
import { systemClock } from "../../base/time/clock.ts";
import { PayloadTooLargeError } from "../../base/values/payload.ts";
import { InvalidInputError, type TaskContext } from "../../task/define/task-kind.ts";
import type { RequestRules } from "./grpc-fields.ts";
import type { GrpcMessage, GrpcMethod } from "./grpc-service.ts";
import { type GrpcVerdicts, statusError } from "./grpc-status.ts";
import { MESSAGE_BYTES_MAX, traceMetadata } from "./protocol.ts";

/** The most messages of a stream that are collected into a list when there is no `onMessage`. */
const MESSAGES_MAX = 1_000;
/** The serializer for a request that is already encoded. */
const passThrough = (bytes: Buffer) => bytes;

/**
 * The module that checks the field names of requests. It is loaded on demand, because agents import
 * the same entry point of the package and do not need it.
 */
export const FIELDS: OnDemand<typeof import("./grpc-fields.ts")> = new OnDemand(
  () => import("./grpc-fields.ts"),
);

/** The settings that all calls of one `grpcTask` share. */
export interface GrpcTarget {
  readonly method: GrpcMethod;
  /** Service and method, for error messages. */
  readonly name: string;
  readonly rules: RequestRules;
  /** The user's overrides of which gRPC statuses are retried. */
  readonly verdicts: GrpcVerdicts;
  /** Longest duration of a call. */
  readonly deadlineMs: number | undefined;
}

/** The parameters of one call. */
export interface GrpcCall {
  readonly client: Client;
  readonly address: string;
  readonly body: Buffer;
  readonly metadata: Metadata;
  readonly signal: AbortSignal;
  /** Receives the messages of a stream. */
  readonly onMessage: ((message: GrpcMessage) => void) | undefined;
}

/**
 * Makes a call and resolves to the answering message. For a stream it is the last message if
 * `onMessage` is given, else the list of all.
 *
 * @throws RpcFailedError (`RPC_FAILED`), RpcUnavailableError, RpcDeniedError for a status.
 * @throws PayloadTooLargeError (`PAYLOAD_TOO_LARGE`) when more comes than can be collected.
 */
export async function callGrpc(target: GrpcTarget, call: GrpcCall): Promise<unknown> {
  const { signal, address } = call;
  signal.throwIfAborted();
  const { deadlineMs, method } = target;
  const options = deadlineMs === undefined ? {} : { deadline: systemClock.now() + deadlineMs };
  const send = method.responseStream ? callStream : callUnary;
  try {
    return await send(target, call, options);
  } catch (error) {
    if (signal.aborted) throw signal.reason;
    if (!isStatus(error)) throw error;
    throw statusError(`${target.name} at ${address}`, error, target.verdicts);
  }
}

/**
 * The request as bytes.
 *
 * @throws InvalidInputError (`INVALID_INPUT`) when it does not fit the message type.
 */
export async function encodedRequest(target: GrpcTarget, request: unknown): Promise<Buffer> {
  const { method, name, rules } = target;
  const { withKnownFields } = FIELDS.loaded ?? (await FIELDS.load());
  try {
    return method.requestSerialize(withKnownFields(method, request, rules) as GrpcMessage);
  } catch (error) {
    throw new InvalidInputError(
      `The request for ${name} does not match the service definition: ${messageOf(error)}.`,
      { cause: error },
    );
  }
}

/** Builds the metadata of a request: the trace context, the task's identity, the user's entries. */
export function requestMetadata(
  custom: Readonly<Record<string, string>>,
  { id, idempotencyKey, attempt, fence, headers }: TaskContext<never>,
): Metadata {
  const metadata = traceMetadata(headers);
  metadata.set("etask-task", id);
  metadata.set("etask-idempotency-key", idempotencyKey);
  metadata.set("etask-attempt", String(attempt));
  metadata.set("etask-fence", String(fence));
  for (const [name, value] of Object.entries(custom)) metadata.set(name, value);
  return metadata;
}

async function callUnary({ method }: GrpcTarget, grpcCall: GrpcCall, options: CallOptions) {
  const { client, body, metadata, signal } = grpcCall;
  const answer = Promise.withResolvers<GrpcMessage>();
  const { path, responseDeserialize } = method;
  const call = client.makeUnaryRequest(
    path,
    passThrough,
    responseDeserialize,
    body,
    metadata,
    options,
    (error, message) => (error ? answer.reject(error) : answer.resolve(message ?? {})),
  );
  return awaitOrCancel(signal, call, answer.promise);
}

async function callStream({ method, name }: GrpcTarget, grpcCall: GrpcCall, options: CallOptions) {
  const { client, body, metadata, signal, onMessage } = grpcCall;
  const ended = Promise.withResolvers<void>();
  const messages: GrpcMessage[] = [];
  let bytes = 0;
  const decode = (message: Buffer) => {
    bytes += message.byteLength;
    return method.responseDeserialize(message);
  };
  const stream = client.makeServerStreamRequest(
    method.path,
    passThrough,
    decode,
    body,
    metadata,
    options,
  );
  const receive = (message: GrpcMessage) => {
    try {
      onMessage?.(message);
      // With `onMessage`, only the last message is kept, as the result.
      if (onMessage) messages.length = 0;
      else if (messages.length === MESSAGES_MAX || bytes > MESSAGE_BYTES_MAX) {
        throw streamTooLargeError(name);
      }
      messages.push(message);
    } catch (error) {
      ended.reject(error);
      stream.cancel();
    }
  };
  // Tasks share the connection, so its events would run in the async context of the task that
  // opened it. Binding makes `onMessage` run in the context of this task.
  stream.on("data", AsyncResource.bind(receive));
  stream.on("error", (error) => ended.reject(error));
  stream.on("end", () => ended.resolve());
  await awaitOrCancel(signal, stream, ended.promise);
  return onMessage ? messages[0] : messages;
}

function streamTooLargeError(name: string): PayloadTooLargeError {
  return new PayloadTooLargeError(
    `${name} returned more than the limit of ${MESSAGES_MAX} messages or ${MESSAGE_BYTES_MAX} ` +
      "bytes. Use onMessage to process them one at a time.",
  );
}

async function awaitOrCancel<T>(
  signal: AbortSignal,
  call: { cancel(): void },
  ended: Promise<T>,
): Promise<T> {
  const cancel = () => call.cancel();
  signal.addEventListener("abort", cancel, { once: true });
  try {
    return await ended;
  } finally {
    signal.removeEventListener("abort", cancel);
  }
}

/** Whether an error is a gRPC status, as opposed to an error thrown by `onMessage` or by us. */
function isStatus(error: unknown): error is ServiceError {
  return error instanceof Error && "details" in error && "metadata" in error;
}
