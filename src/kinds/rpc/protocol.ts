/** The protocol between workers and agents, as documented in `proto/etask/agent.proto`. */
import { Metadata } from "@grpc/grpc-js";
import { fromJSON, type MethodDefinition } from "@grpc/proto-loader";
import { decodeJson, encodeJson } from "../../base/values/json.ts";
import { agentDescriptor } from "./proto/generated/agent.ts";

/** The version of the protocol. */
export const PROTOCOL = 1;

/** Largest message in either direction; payloads are smaller. */
export const MESSAGE_BYTES_MAX = 4_194_304;

/** The trailer with one of etask's error codes. */
export const CODE_TRAILER = "etask-code";

/** The trailer that is `no` if the method has not begun, and never will. */
export const BEGUN_TRAILER = "etask-begun";

/** The trailer with the exit of a method's stopped program, as JSON. */
export const EXIT_TRAILER = "etask-exit-bin";

/** Asks an agent to run a method for one attempt. */
export interface CallRequest {
  readonly protocol: number;
  readonly incarnation: string;
  readonly task: string;
  readonly attempt: number;
  readonly fence: number;
  readonly method: string;
  readonly input: Buffer;
  readonly headers: Readonly<Record<string, string>>;
  readonly keep?: boolean;
  readonly edition?: string;
  readonly outcomes?: number;
  readonly idle?: boolean;
  readonly preemptible?: boolean;
  readonly worker?: string;
  readonly revision?: number;
  readonly order?: string;
  readonly begun?: number;
  readonly expiresAt?: number;
  readonly hasCodec?: boolean;
  readonly idempotencyKey?: string;
  readonly byLabels?: boolean;
  readonly mayMove?: boolean;
  readonly countsLog?: boolean;
  readonly repeat?: number;
}

/** An error as it is transmitted. */
export interface FailureMessage {
  readonly name: string;
  readonly message: string;
  readonly code?: string;
  readonly stack?: string;
  readonly cause?: FailureMessage | null;
  readonly final?: boolean;
  readonly retryAfterMs?: number;
  readonly errors?: readonly FailureMessage[];
  readonly fieldsJson?: string;
  readonly exitCode?: number;
  readonly signal?: string;
  readonly noAlert?: boolean;
}

/** The call was accepted; with its state. */
export interface AcceptedMessage {
  /** It waits for the end of an older attempt. */
  readonly waits?: boolean;
  /** Its method has announced that it ends the agent. */
  readonly endsAgent?: boolean;
}

/** A message about a call, with exactly one of these fields. */
export type CallEvent =
  | { readonly event: "accepted"; readonly accepted: AcceptedMessage }
  | {
      readonly event: "progress";
      readonly progress: { readonly percent: number; readonly detail: Buffer };
    }
  | {
      readonly event: "log";
      readonly log: { readonly text: string; readonly call?: string; readonly first?: number };
    }
  | { readonly event: "result"; readonly result: { readonly output: Buffer } }
  | { readonly event: "failure"; readonly failure: FailureMessage };

/** Tells the handler of a call to stop. */
export interface CancelRequest {
  readonly task: string;
  readonly fence: number;
  readonly reason: string;
  readonly worker?: string;
}

/** The state of an agent. */
export interface HealthResponse {
  readonly protocol: number;
  readonly incarnation: string;
  readonly serving: boolean;
  readonly running: number;
  readonly version: string;
}

/** The service's methods in gRPC's form, for servers and clients. */
export interface AgentService {
  readonly Call: MethodDefinition<CallRequest, CallEvent>;
  readonly Cancel: MethodDefinition<CancelRequest, { readonly found: boolean }>;
  readonly Health: MethodDefinition<object, HealthResponse>;
}

const descriptor = agentDescriptor as Parameters<typeof fromJSON>[0];
const definitions = fromJSON(descriptor, { longs: Number, defaults: true, oneofs: true });

/** The service that every agent offers. */
export const AGENT_SERVICE = definitions["etask.agent.v1.Agent"] as unknown as AgentService;

const NOTHING = Buffer.alloc(0);

/** Encodes a value as JSON; `undefined` has no bytes. */
export function encodeValue(value: unknown): Buffer {
  return value === undefined ? NOTHING : encodeJson(value);
}

/** @throws RecordMalformedError (`RECORD_MALFORMED`) when the bytes are not JSON. */
export function decodeValue(bytes: Uint8Array): unknown {
  return bytes.byteLength === 0 ? undefined : decodeJson(bytes);
}

const TRACE_HEADERS = ["traceparent", "tracestate", "baggage"];
const ASCII = /^[\x20-\x7e]*$/;

/** The trace context from a task's headers as gRPC metadata, where tracers look for it. */
export function traceMetadata(headers: Readonly<Record<string, string>>): Metadata {
  const metadata = new Metadata();
  for (const name of TRACE_HEADERS) {
    const value = headers[name];
    if (value !== undefined && ASCII.test(value)) metadata.set(name, value);
  }
  return metadata;
}
