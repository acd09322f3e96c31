/** The options and the input of `webhookTask`, with their validation and defaults. */
import type { StandardSchemaV1 } from "@standard-schema/spec";
import { InvalidOptionsError } from "../../base/errors.ts";
import { requireKnownKeys, shown } from "../../base/values/options.ts";
import {
  requireSchema,
  TASK_OPTIONS,
  type TaskContext,
  type TaskDefinition,
} from "../../task/define/task-kind.ts";

/** One event for one endpoint. Further fields, as for `tags`, are not sent. */
export interface WebhookInput<Data = unknown, Type extends string = string> {
  /** Your id of the endpoint, of up to 2,000 characters. It is stored, so it should be no URL. */
  readonly endpoint: string;
  /** What has happened, such as `"invoice.paid"`. */
  readonly type: Type;
  /** Any JSON. */
  readonly data: Data;
}

/** Where a customer receives webhooks. Further fields are ignored. */
export interface WebhookEndpoint {
  /** An http or https URL. A user and password in it are sent as basic authentication. */
  readonly url: string | URL;
  /**
   * `whsec_` and 24 to 64 bytes in Base64. A list of up to 10 gives a signature for each; `null`
   * and `undefined` in it are skipped.
   */
  readonly secret: string | readonly (string | null | undefined)[];
}

/** Options of {@link webhookTask} besides those of every task. */
export interface WebhookTaskOptions<Parsed, In = Parsed>
  extends Omit<TaskDefinition<Parsed, unknown, unknown>, "run" | "progress" | "replay"> {
  /** Checks the input when the task is enqueued and again before the request. */
  readonly input?: StandardSchemaV1<In, Parsed> | undefined;
  /** Looks an endpoint up, for each attempt. If it finds none, the task ends without a request. */
  readonly endpoint: (
    id: string,
    context: TaskContext,
  ) => WebhookEndpoint | null | undefined | PromiseLike<WebhookEndpoint | null | undefined>;
  /**
   * Permits addresses that are not public: all, or a list of hosts (`"localhost"`), IP addresses
   * and networks (`"10.1.0.0/16"`). Default `false`.
   */
  readonly allowPrivate?: boolean | readonly string[] | undefined;
}

type Definition = Omit<TaskDefinition<WebhookInput, unknown, unknown>, "run">;

const OPTIONS = ["name", "input", "endpoint", "allowPrivate", ...TASK_OPTIONS];
/** The total timeout ends the retries, after about 35 attempts. */
const RETRY = { attempts: 1_000, delay: "5s", max: "4h" } as const;

/**
 * The options that are passed on to `defineTask`, with the defaults of webhooks.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed.
 */
export function webhookDefinition<Parsed, In>(
  given: WebhookTaskOptions<Parsed, In>,
): Definition & { readonly input: StandardSchemaV1<unknown, WebhookInput> } {
  requireKnownKeys("webhookTask", given, OPTIONS);
  const {
    endpoint,
    allowPrivate: _ofClient,
    input,
    ...options
  } = given as WebhookTaskOptions<unknown>;
  if (typeof endpoint !== "function") {
    throw new InvalidOptionsError(
      "endpoint must be a function that returns { url, secret } for the id of an endpoint; got " +
        `a value of type ${typeof endpoint}.`,
    );
  }
  requireSchema(input);
  return {
    ...options,
    input: webhookSchema(input),
    retry: withDefaultRetry(options.retry ?? {}),
    limit: withEndpointLimit(options.limit ?? []),
    timeout: options.timeout ?? "15s",
    totalTimeout: options.totalTimeout ?? "3d",
  };
}

/** Fills in the fields that a policy lacks. Anything else is left for `defineTask` to refuse. */
function withDefaultRetry(retry: NonNullable<Definition["retry"]>): typeof retry {
  if (typeof retry !== "object") return retry;
  const { attempts = RETRY.attempts, delay = RETRY.delay, max = RETRY.max } = retry;
  return { ...retry, attempts, delay, max };
}

/** The limit without `across` counts each endpoint by itself, and is `running: 1` if missing. */
function withEndpointLimit(given: NonNullable<Definition["limit"]>): typeof given {
  if (given === false) return false;
  const limits = [given].flat();
  const byEndpoint = ({ endpoint }: WebhookInput) => endpoint;
  if (limits.every((limit) => limit?.across !== undefined)) limits.push({ running: 1 });
  return limits.map((limit) =>
    limit?.across === undefined ? { ...limit, key: limit?.key ?? byEndpoint } : limit,
  );
}

/** Applies the user's schema, if any, and then checks that its output is a webhook. */
function webhookSchema(own: StandardSchemaV1 | undefined): StandardSchemaV1<unknown, WebhookInput> {
  const validate = (value: unknown) => {
    const result = own?.["~standard"].validate(value) ?? { value };
    return result instanceof Promise ? result.then(asWebhook) : asWebhook(result);
  };
  return { "~standard": { version: 1, vendor: "etask", validate } };
}

function asWebhook(
  result: StandardSchemaV1.Result<unknown>,
): StandardSchemaV1.Result<WebhookInput> {
  if (result.issues) return result;
  const input = Object(result.value);
  const issues = ["endpoint", "type"]
    .filter((field) => typeof input[field] !== "string" || input[field] === "")
    .map((field) => ({
      path: [field],
      message: `must be a string that is not empty; got ${described(input[field])}`,
    }));
  if (input.data === undefined) issues.push({ path: ["data"], message: "is missing; pass {}" });
  return issues.length > 0 ? { issues } : { value: input };
}

/** An object may be the endpoint itself, with its secret. */
function described(value: unknown): string {
  return typeof value === "object" && value !== null ? "an object" : shown(value);
}
