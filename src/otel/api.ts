/**
 * Gives access to `@opentelemetry/api` as a namespace, and checks its version. Users install that
 * package themselves, and an old version should cause a clear error instead of a failed import.
 */

// Named imports would fail with a SyntaxError if the installed API has no metrics.
import * as api from "@opentelemetry/api";
import { InvalidOptionsError } from "../base/errors.ts";

export { api };

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) if the installed API is too old. */
export function requireApi(): void {
  // The package exports neither its version nor its manifest. Gauges came with 1.9.0.
  if ("createNoopMeter" in api && "createGauge" in api.createNoopMeter()) return;
  throw new InvalidOptionsError(
    "etask/otel needs version 1.9.0 or newer of the package @opentelemetry/api, but an older one " +
      "is installed. Run: npm install @opentelemetry/api@1",
  );
}
