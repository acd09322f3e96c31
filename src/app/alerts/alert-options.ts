/**
 * The types and the validation of the `alerts` option of `createApp`. With that option, the app
 * reports each finding when it begins and when it ends, to a webhook or to a function of the
 * user's. A webhook's URL is a secret, so no error message here contains it.
 */

import { InvalidOptionsError } from "../../base/errors.ts";
import { requireBoolean, requireKnownKeys } from "../../base/values/options.ts";

/** The pause between two rounds. In each round, the app checks for findings and posts changes. */
export const ROUND_MS = 10_000;

/** The findings that have begun or ended since the last alert. */
export interface AlertPost {
  /** Lines of plain text for people. The first one starts with `etask`. */
  readonly text: string;
  /** Every change, for programs. A finding keeps its `id` until it is resolved. */
  readonly findings: readonly {
    readonly id: string;
    readonly code: string;
    readonly status: "warning" | "error" | "resolved";
  }[];
}

/** Delivers an alert, and throws if it could not. `signal` aborts after 10 s. */
export type AlertSender = (alert: AlertPost, options: { readonly signal: AbortSignal }) => unknown;

/** The `alerts` option of an app. Without `webhook` or `send`, nothing is posted. */
export interface AlertOptions {
  /** The URL to post to, such as Slack's incoming webhook. */
  readonly webhook?: string | undefined;
  /** In place of `webhook`, for a service with another format. It gets the same retries. */
  readonly send?: AlertSender | undefined;
  /** Also quotes the beginning of an error's message, which may hold users' data. Default false. */
  readonly messages?: boolean | undefined;
}

/** Where alerts go: a checked URL, or a function. */
export type AlertTarget = string | AlertSender;

/**
 * Validates the option, and returns where alerts go; `undefined` if they are off.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`)
 */
export function alertTargetOf(alerts: AlertOptions | undefined): AlertTarget | undefined {
  if (alerts === undefined) return undefined;
  // Also refuses an array or a `URL`, which are objects too.
  if (
    typeof alerts !== "object" ||
    alerts === null ||
    Symbol.iterator in alerts ||
    "href" in alerts
  ) {
    throw new InvalidOptionsError(
      'alerts must be an object such as { webhook: "https://…" } or { send: async (alert) => … }.',
    );
  }
  requireKnownKeys("alerts", alerts, ["webhook", "send", "messages"]);
  requireBoolean("alerts.messages", alerts.messages ?? false);
  const { webhook = "", send } = alerts;
  if (send !== undefined && typeof send !== "function") {
    throw new InvalidOptionsError("alerts.send must be a function. For a URL, use alerts.webhook.");
  }
  if (webhook === "") return send;
  if (send) throw new InvalidOptionsError("Set either alerts.webhook or alerts.send, not both.");
  const url = typeof webhook === "string" && URL.canParse(webhook) && new URL(webhook);
  if (url && /^https?:$/.test(url.protocol) && !url.username && !url.password) return url.href;
  throw new InvalidOptionsError(
    "alerts.webhook must be a string with an https:// or http:// URL, without user and password. " +
      "For a function, use alerts.send. The given value is not shown, because it may be a secret.",
  );
}
