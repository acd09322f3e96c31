/**
 * HTTP helpers shared by the two ways to serve the monitoring endpoints: from a thread of their own
 * (`serveProbe`), or within the user's server (`createProbe`).
 */
export interface WebAnswer {
  readonly status: number;
  readonly type: string;
  readonly body: string;
}

/** A response with plain text. */
export function answerText(status: number, message: string): WebAnswer {
  return { status, type: "text/plain; charset=utf-8", body: `${message}\n` };
}

/** The refusal of a method that would change something; `undefined` for GET and HEAD. */
export function refusal(method: string | undefined): WebAnswer | undefined {
  if (method === "GET" || method === "HEAD") return undefined;
  return answerText(405, "Only GET and HEAD are allowed.");
}

/** Response headers for this content type. */
export function headersFor(type: string): Record<string, string> {
  return {
    "content-type": type,
    "cache-control": "no-store",
    "x-content-type-options": "nosniff",
  };
}

/**
 * The response of `/livez` and `/readyz` after a worker, Beat or agent has ended because a deploy
 * removed etask's files from under the running process.
 */
export const REPLACED: WebAnswer = answerText(
  503,
  "PACKAGE_REPLACED: a deploy has removed files of etask. Restart the process.",
);
