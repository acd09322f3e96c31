import { createHmac, timingSafeEqual } from "node:crypto";
import { type Clock, systemClock } from "../../base/time/clock.ts";
import { type Duration, durationMs, TEN_YEARS_MS } from "../../base/time/duration.ts";
import { requireKnownKeys } from "../../base/values/options.ts";

/** Default name of the header with the signature. */
export const SIGNATURE_HEADER = "etask-signature";
const TOLERANCE_MS = 300_000;
const PATTERN = /^t=(\d{1,12}),v1=([\da-f]{64})$/;

/**
 * Signs a request body: `t=<seconds since 1970>,v1=<HMAC-SHA256 of "<seconds>.<body>" in hex>`. The
 * signature covers the exact bytes that are sent; no body counts as an empty one.
 */
export function signBody(secret: string, body: Uint8Array | string, now: number): string {
  const seconds = Math.floor(now / 1_000);
  return `t=${seconds},v1=${digestOf(secret, body, seconds).toString("hex")}`;
}

/**
 * Verifies a signature on the receiving side: whether `header` was made with `secret` (or one of
 * several, during a change) for exactly these bytes, at most 5 minutes ago or ahead. Pass the value
 * from `request.headers` as `header`. An empty secret matches nothing.
 */
export function verifySignature(
  secret: string | readonly string[],
  header: string | readonly string[] | undefined,
  body: Uint8Array | string,
  options: {
    readonly toleranceMs?: Duration | undefined;
    readonly clock?: Pick<Clock, "now"> | undefined;
  } = {},
): boolean {
  requireKnownKeys("verifySignature", options, ["toleranceMs", "clock"]);
  const { toleranceMs: tolerance = TOLERANCE_MS, clock = systemClock } = options;
  const toleranceMs =
    tolerance === Infinity ? Infinity : durationMs("toleranceMs", tolerance, 0, TEN_YEARS_MS);
  const [, seconds, digest = ""] = PATTERN.exec(String(header)) ?? [];
  if (seconds === undefined) return false;
  if (Math.abs(clock.now() - Number(seconds) * 1_000) > toleranceMs) return false;
  const given = Buffer.from(digest, "hex");
  const secrets = (typeof secret === "string" ? [secret] : secret).filter((each) => each !== "");
  return secrets.some((each) => timingSafeEqual(digestOf(each, body, Number(seconds)), given));
}

function digestOf(secret: string, body: Uint8Array | string, seconds: number): Buffer {
  return createHmac("sha256", secret).update(`${seconds}.`).update(body).digest();
}
