/** Tasks that are HTTP requests. */

export {
  HttpBadResponseError,
  HttpBodyTooLargeError,
  HttpRefusedAddressError,
  HttpStatusError,
  HttpUnreachableError,
} from "./http-errors.ts";
export type {
  HttpHeaders,
  HttpMethod,
  HttpPollOptions,
  HttpSignOptions,
  HttpTaskOptions,
} from "./http-options.ts";
export { httpTask } from "./http-task.ts";
export { type ResponseErrorOptions, responseError } from "./response-error.ts";
export { verifySignature } from "./signature.ts";
export type { WebhookEndpoint, WebhookInput, WebhookTaskOptions } from "./webhook-options.ts";
export { type WebhookResult, webhookTask } from "./webhook-task.ts";
