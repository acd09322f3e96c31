/**
 * Lets an agent run only the calls of its store's workers.
 *
 * A recorded call begins only if the store confirms its worker and the revision of its task
 * (`acceptCall`). Any other call must present a random secret, which the agent publishes in its
 * record, so that only readers of the store know it. No view, event or error may show the secret.
 */
import { timingSafeEqual } from "node:crypto";
import { secureBytes } from "../../base/values/random.ts";
import type { CallRequest } from "./protocol.ts";

const SECRET_BYTES = 16;

/** A secret for one process of an agent. */
export function newSecret(): string {
  return secureBytes(SECRET_BYTES).toString("hex");
}

/** Whether a request presents the secret, or will be checked by the store before it begins. */
export function isOfWorker(request: CallRequest, secret: string): boolean {
  // With revision 0, the store would confirm any task that does not exist.
  if (request.worker && Number(request.revision) > 0) return true;
  const [given, own] = [Buffer.from(request.secret ?? ""), Buffer.from(secret)];
  return given.length === own.length && timingSafeEqual(given, own);
}
