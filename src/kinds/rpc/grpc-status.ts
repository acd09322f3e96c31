/**
 * Turns the status of a failed `grpcTask` call into an error that tells the worker whether to retry
 * the task. Each status has a verdict, `"retry"` or `"final"`, which the user can override with
 * the option `statuses`. A server can also delay or forbid the retry with gRPC's pushback trailer.
 */
import { type ServiceError, status } from "@grpc/grpc-js";
import { InvalidOptionsError } from "../../base/errors.ts";
import { requireOneOf, shown } from "../../base/values/options.ts";
import { errorTextOf, unavailable } from "./grpc-client.ts";
import { RpcFailedError } from "./rpc-errors.ts";

/** The name of a status other than OK. */
export type GrpcStatusName = Exclude<keyof typeof status, "OK">;

/** Whether a status means that another attempt may succeed. */
export type GrpcVerdict = "retry" | "final";

/** Verdicts by status; the others keep their defaults. */
export type GrpcVerdicts = { readonly [Name in GrpcStatusName]?: GrpcVerdict | undefined };

const DEFAULT_VERDICTS: Readonly<Record<GrpcStatusName, GrpcVerdict>> = {
  CANCELLED: "retry",
  UNKNOWN: "retry",
  INVALID_ARGUMENT: "final",
  DEADLINE_EXCEEDED: "retry",
  NOT_FOUND: "final",
  ALREADY_EXISTS: "final",
  PERMISSION_DENIED: "final",
  RESOURCE_EXHAUSTED: "retry",
  FAILED_PRECONDITION: "final",
  ABORTED: "retry",
  OUT_OF_RANGE: "final",
  UNIMPLEMENTED: "final",
  INTERNAL: "retry",
  UNAVAILABLE: "retry",
  DATA_LOSS: "final",
  UNAUTHENTICATED: "final",
};

/** The server's pause before the next attempt, in milliseconds; negative means never. */
const PUSHBACK_TRAILER = "grpc-retry-pushback-ms";

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) for an unknown status or verdict. */
export function requireVerdicts(given: unknown = {}): GrpcVerdicts {
  if (given === null || typeof given !== "object" || Array.isArray(given)) {
    throw new InvalidOptionsError(
      `statuses must be an object such as { NOT_FOUND: "retry" }; got ${shown(given)}.`,
    );
  }
  for (const [name, verdict] of Object.entries(given)) {
    requireOneOf("a name in statuses", name, Object.keys(DEFAULT_VERDICTS));
    if (verdict !== undefined) requireOneOf(`statuses.${name}`, verdict, ["retry", "final"]);
  }
  return { ...given };
}

/**
 * Creates the error for a failed call. `where` names the method and its address. A retryable
 * `UNAVAILABLE` is reported as a connection failure, and every other status as `RpcFailedError`.
 */
export function statusError(where: string, error: ServiceError, verdicts: GrpcVerdicts): Error {
  const name = (status[error.code] ?? "UNKNOWN") as GrpcStatusName;
  const verdict = verdicts[name] ?? (isTooLarge(error) ? "final" : DEFAULT_VERDICTS[name]);
  const pushbackMs = pushbackOf(error);
  const final = verdict === "final" || (pushbackMs ?? 0) < 0;
  const retryAfterMs = Math.max(0, pushbackMs ?? 0);
  if (name === "UNAVAILABLE" && verdict === "retry") {
    // A pushback concerns all callers of the service, so it also pauses the task's limit.
    const hints = pushbackMs === undefined ? {} : { final, retryAfterMs, pausesLimit: true };
    return unavailable(where, error, hints);
  }
  const message = `${where} returned ${name}: ${errorTextOf(error)}`;
  return new RpcFailedError(message, { status: name, final, retryAfterMs }, { cause: error });
}

/** Reads the pushback trailer. By gRPC's rules, a value that is not an integer means "never". */
function pushbackOf({ metadata }: ServiceError): number | undefined {
  const [text] = metadata?.get(PUSHBACK_TRAILER) ?? [];
  if (text === undefined) return undefined;
  return /^-?\d+$/.test(String(text)) ? Number(text) : -1;
}

/** Whether either side has rejected a message for its size, which a retry would not change. */
function isTooLarge(error: ServiceError): boolean {
  return (
    error.code === status.RESOURCE_EXHAUSTED && /message larger than max/i.test(errorTextOf(error))
  );
}
