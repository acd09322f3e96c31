/**
 * Makes undici, the HTTP library, connect only to addresses that an `AddressGuard` allows. This
 * prevents a URL from a task's input from reaching private services.
 *
 * A runtime or bundler may replace undici by a version that ignores custom connectors, or use
 * sockets that ignore a custom DNS `lookup`. Either would silently turn the guard off, so both are
 * checked here.
 */
import type { buildConnector } from "undici";
import { type AddressGuard, guardedLookup, requireConnected } from "./address-guard.ts";
import { asSetupError, HttpRefusedAddressError } from "./http-errors.ts";
import { HTTP_1, type Undici } from "./undici-parts.ts";

/**
 * The URL of the trial request. Its host has a label of more than 63 characters, which DNS cannot
 * look up, so nothing is reached even if a replaced undici does try to send the request.
 */
const NOWHERE = `http://${"etask-".repeat(11)}check.invalid/`;

/** Opens sockets to allowed addresses, and checks each socket's peer before undici writes to it. */
export function guardedConnector(
  undici: Undici,
  guard: AddressGuard,
  timeoutMs: number,
): buildConnector.connector {
  const connect = undici.buildConnector({
    ...HTTP_1,
    timeout: timeoutMs,
    lookup: guardedLookup(guard),
  });
  return (target, callback) =>
    connect(target, (error, socket) => {
      if (error) return callback(error, null);
      try {
        requireConnected(guard, target.hostname, socket.remoteAddress);
      } catch (refusal) {
        socket.destroy();
        return callback(refusal as Error, null);
      }
      callback(null, socket);
    });
}

/**
 * Checks that a request reaches its dispatcher, and that the dispatcher would open connections with
 * the given connector. The trial ends there: it opens no socket, and appears in no trace.
 *
 * @throws HttpRefusedAddressError otherwise.
 */
export async function requireConnectorUsed(undici: Undici, signal: AbortSignal): Promise<void> {
  let isUsed = false;
  const connect = () => {};
  // The real undici calls `factory` with our `connect` before it connects. Throwing ends the trial.
  const factory = (_origin: unknown, options: { readonly connect?: unknown }) => {
    isUsed = options.connect === connect;
    throw new Error("The trial has ended.");
  };
  try {
    const options = { connect, factory, httpProxy: "", httpsProxy: "" };
    const dispatcher = new undici.EnvHttpProxyAgent(options);
    await undici.request(NOWHERE, { dispatcher, method: "GET", signal });
  } catch {
    // The trial always fails; only `isUsed` matters.
  }
  if (isUsed) return;
  const message =
    "Nothing was sent, because the guard against private addresses is not in effect: the package " +
    "undici has been replaced by one that ignores etask's connector. Remove the alias or mock " +
    "of undici, or run this worker on Node.";
  throw asSetupError(new HttpRefusedAddressError(message));
}
