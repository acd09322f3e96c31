/**
 * Waits for work that a server does in the background.
 *
 * For long work a server answers `202 Accepted` with a `Location`. This URL is requested by GET,
 * with pauses, until the status is no longer 202; that answer is the result. The pause is the
 * server's `Retry-After`, or else `every`; each 202 may name a new `Location`.
 *
 * Nothing is kept between attempts. If the worker dies here, the next attempt repeats the first
 * request with the same idempotency key, and the server answers with the existing `Location`. A
 * failed poll says nothing about the work itself, so a few in a row are tolerated. After that, or
 * after `max`, the attempt fails and may be retried.
 */
import type { Clock } from "../../base/time/clock.ts";
import { decodeAnswer } from "../../base/values/json.ts";
import type { TaskContext } from "../../task/define/task-kind.ts";
import { exchange, getOf } from "./exchange.ts";
import type { HttpAnswer, HttpClient, HttpRequest } from "./http-client.ts";
import { HttpStatusError, HttpUnreachableError, isRetryable } from "./http-errors.ts";
import { jsonBytes } from "./read-answer.ts";
import { retryAfterMs } from "./retry-after.ts";
import { describeRequest } from "./url-secrets.ts";

/** How {@link poll} waits. */
export interface PollRules {
  readonly everyMs: number;
  readonly maxMs: number;
  readonly redirectsMax: number;
}

const PAUSE_MS_MIN = 50;
const PAUSE_MS_MAX = 300_000;
const FAILED_POLLS_MAX = 5;

/** Whether the answer announces background work. */
export function isPending(answer: HttpAnswer): boolean {
  return answer.status === 202 && answer.header("location") !== undefined;
}

/**
 * Waits for the work that `accepted` has announced, and returns the final answer.
 *
 * @throws HttpStatusError with status 202 when it takes longer than `maxMs`.
 */
export async function poll(
  client: HttpClient,
  accepted: HttpAnswer,
  rules: PollRules,
  context: Pick<TaskContext, "signal" | "progress">,
  clock: Clock,
): Promise<HttpAnswer> {
  const endsAt = clock.monotonic() + rules.maxMs;
  let next = getOf(accepted.request, accepted.header("location") ?? "");
  // The last response, whose `Retry-After` sets the next pause.
  let last: HttpAnswer = accepted;
  for (let failedPolls = 0; ;) {
    const leftMs = endsAt - clock.monotonic();
    if (leftMs <= 0) throw stillPending(next, rules);
    await clock.sleep(Math.min(pauseOf(last, rules, clock), leftMs), context.signal);
    const { signal } = context;
    const answer = await exchange(client, next, rules.redirectsMax, signal).catch((error) => {
      if (failedPolls < FAILED_POLLS_MAX && error instanceof HttpUnreachableError) return undefined;
      throw error;
    });
    if (answer === undefined || (isRetryable(answer.status) && answer.status !== 202)) {
      failedPolls += 1;
      if (failedPolls > FAILED_POLLS_MAX && answer) return answer;
      last = answer ?? last;
      continue;
    }
    if (answer.status !== 202) return answer;
    failedPolls = 0;
    last = answer;
    report(answer, context);
    const location = answer.header("location");
    if (location !== undefined) next = getOf(answer.request, location);
  }
}

function pauseOf(answer: HttpAnswer, { everyMs }: PollRules, clock: Clock): number {
  const askedMs = retryAfterMs(answer.header, clock.now());
  if (askedMs === undefined) return everyMs;
  return Math.min(Math.max(askedMs, PAUSE_MS_MIN), PAUSE_MS_MAX);
}

/** A 202 may contain the progress as JSON: `{ "progress": 42, "detail": … }`. */
function report(answer: HttpAnswer, context: Pick<TaskContext, "progress">): void {
  try {
    const { progress, detail } = decodeAnswer(jsonBytes(answer)) as Record<string, unknown>;
    if (typeof progress === "number") context.progress(progress, detail);
  } catch {
    // Not a valid progress report, which does not matter for the result.
  }
}

function stillPending(next: HttpRequest, { maxMs }: PollRules): HttpStatusError {
  const message = `${describeRequest(next)} still returned 202 after ${maxMs} ms (option poll.max).`;
  return new HttpStatusError(message, { status: 202, body: "", retryAfterMs: undefined });
}
