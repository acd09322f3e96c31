/**
 * Builds a signed request by the Standard Webhooks specification, version 1.0.0, with symmetric
 * signatures (`v1`). No error shows any part of a URL or of a secret.
 */
import { createHmac } from "node:crypto";
import { unescape as percentDecoded } from "node:querystring";
import { InvalidOptionsError } from "../../base/errors.ts";
import { encodeJson } from "../../base/values/json.ts";
import { shown } from "../../base/values/options.ts";
import type { HttpContextFields, TaskContext } from "../../task/define/task-kind.ts";
import { isHttp } from "./exchange.ts";
import { type HttpRequest, USER_AGENT } from "./http-client.ts";
import type { WebhookEndpoint, WebhookInput } from "./webhook-options.ts";

const SECRET_PREFIX = "whsec_";
const KEY_BYTES = { min: 24, max: 64 };
const SECRETS_MAX = 10;

/**
 * The request of an attempt at the time `now`. Its id and its body are the same in all attempts.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) if the endpoint's URL or a secret is malformed.
 */
export function webhookRequest(
  { endpoint: endpointId, type, data }: WebhookInput,
  endpoint: WebhookEndpoint,
  { idempotencyKey, taskCreatedAt }: TaskContext & HttpContextFields,
  now: number,
): HttpRequest {
  const url = urlOf(endpointId, endpoint.url);
  const keys = keysOf(endpointId, endpoint.secret);
  // A dot separates the signed parts. A task's id may have one, but this UUID has none.
  const id = `msg_${idempotencyKey}`;
  const seconds = Math.floor(now / 1_000);
  const body = encodeJson({ type, timestamp: new Date(taskCreatedAt ?? now).toISOString(), data });
  const signatures = keys.map((key) =>
    createHmac("sha256", key).update(`${id}.${seconds}.`).update(body).digest("base64"),
  );
  const headers = {
    "content-type": "application/json",
    "user-agent": USER_AGENT,
    "webhook-id": id,
    "webhook-timestamp": `${seconds}`,
    "webhook-signature": signatures.map((signature) => `v1,${signature}`).join(" "),
  };
  return { method: "POST", url, headers, privateHeaders: basicAuthOf(url), sign: undefined, body };
}

function urlOf(endpointId: string, given: unknown): URL {
  const url = URL.parse(String(given));
  if (url && isHttp(url)) return url;
  throw new InvalidOptionsError(
    `The url of endpoint ${shown(endpointId)} must be an http or https URL; got ` +
      `${given ? "something else" : "none"}. Have the function endpoint return { url, secret }.`,
  );
}

function basicAuthOf({ username, password }: URL): Record<string, string> {
  if (username === "" && password === "") return {};
  const credentials = Buffer.from(percentDecoded(`${username}:${password}`));
  return { authorization: `Basic ${credentials.toString("base64")}` };
}

function keysOf(endpointId: string, given: unknown): Buffer[] {
  const secrets = [given].flat().filter((secret) => secret !== undefined && secret !== null);
  const malformed = (fault: string) =>
    new InvalidOptionsError(
      `The secret of endpoint ${shown(endpointId)} ${fault}. It must be ${SECRET_PREFIX} and ` +
        `${KEY_BYTES.min} to ${KEY_BYTES.max} bytes in Base64, or a list of up to ${SECRETS_MAX} ` +
        `of those. Create one with: "${SECRET_PREFIX}" + randomBytes(32).toString("base64")`,
    );
  if (secrets.length === 0) throw malformed("is missing");
  if (secrets.length > SECRETS_MAX) throw malformed(`is a list of ${secrets.length}`);
  return secrets.map((secret) => {
    if (typeof secret !== "string") throw malformed("is not a string");
    if (!secret.startsWith(SECRET_PREFIX)) throw malformed("lacks its prefix");
    const encoded = secret.slice(SECRET_PREFIX.length);
    const key = Buffer.from(encoded, "base64");
    // Node skips what is not Base64, and would sign with another key than the receiver has.
    if (key.toString("base64") !== encoded) throw malformed("is not valid Base64");
    const hasValidSize = key.length >= KEY_BYTES.min && key.length <= KEY_BYTES.max;
    if (!hasValidSize) throw malformed(`has ${key.length} bytes`);
    return key;
  });
}
