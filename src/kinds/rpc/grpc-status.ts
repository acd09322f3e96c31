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
export type GrpcVerdicts = Readonly<Partial<Record<GrpcStatusName, GrpcVerdict>>>;

const DEFAULTS: Readonly<Record<GrpcStatusName, GrpcVerdict>> = {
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
    requireOneOf("a name in statuses", name, Object.keys(DEFAULTS));
    requireOneOf(`statuses.${name}`, verdict, ["retry", "final"]);
  }
  return { ...given };
}

/** The error for a status from `where`, or for one that means that there was no answer. */
export function statusError(where: string, error: ServiceError, verdicts: GrpcVerdicts): Error {
  const name = (status[error.code] ?? "UNKNOWN") as GrpcStatusName;
  const verdict = verdicts[name] ?? (isTooLarge(error) ? "final" : DEFAULTS[name]);
  const pushbackMs = pushbackOf(error);
  const final = verdict === "final" || (pushbackMs ?? 0) < 0;
  if (name === "UNAVAILABLE" && verdict === "retry") {
    const waits = { retryAfterMs: Math.max(0, pushbackMs ?? 0), pausesLimit: true };
    const hints = pushbackMs === undefined ? {} : { final, ...waits };
    return unavailable(where, error, hints);
  }
  const facts = { status: name, final, retryAfterMs: Math.max(0, pushbackMs ?? 0) };
  return new RpcFailedError(`${where} returned ${name}: ${errorTextOf(error)}`, facts, {
    cause: error,
  });
}

/** By gRPC's rules, a value that is not an integer counts as negative. */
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
