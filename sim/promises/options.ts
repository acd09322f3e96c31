/** Reads the options of tasks as the manual describes them, without the product's parsers. */
import type { Asked, Claim, Limit } from "./journal.ts";

type Options = Readonly<Record<string, unknown>>;

const UNIT_MS: Readonly<Record<string, number>> = { ms: 1, s: 1e3, m: 6e4, h: 3.6e6, d: 8.64e7 };
const LIMIT_KINDS = ["running", "unfinished", "starts", "ready"] as const;
const HARD_AFTER_SOFT_MS = 10_000;

/** A duration such as `"2s"` in milliseconds; `undefined` for anything else. */
export function msOf(duration: unknown): number | undefined {
  if (typeof duration === "number") return duration;
  const [, count, unit = ""] = /^(\d+)([a-z]+)$/.exec(String(duration)) ?? [];
  return count === undefined ? undefined : Number(count) * (UNIT_MS[unit] ?? Number.NaN);
}

/** The number in the options of a limit. */
export function numberOf(options: Options): Pick<Limit, "kind" | "count" | "perMs"> {
  const kind = LIMIT_KINDS.find((each) => options[each] !== undefined) ?? "running";
  const [count, per] = String(options[kind]).split("/");
  return { kind, count: Number(count), perMs: msOf(per) };
}

/** What the options of a definition, overridden by those of a call, mean for one input. */
export function askedBy(name: string, options: Options, input: unknown): Asked {
  const computed = (given: unknown) => (typeof given === "function" ? given(input) : given);
  const limits = [options.limit || []].flat().map((each): Limit => {
    const { across = name, key, cost } = Object(each);
    return { name: across, key: computed(key), cost: computed(cost), ...numberOf(Object(each)) };
  });
  const { id, queue, priority, at, atMostOnce = false } = Object(options);
  return {
    id,
    queue,
    priority,
    delayMs: msOf(options.in),
    at: at === undefined ? undefined : new Date(at).getTime(),
    expiresInMs: msOf(options.expiresIn),
    totalTimeoutMs: msOf(options.totalTimeout),
    retentionMs: msOf(options.retention),
    claim: claimIn(options, computed),
    limits,
    ...retriesIn(Object(options.retry)),
    timeoutMs: timeoutIn(options.timeout),
    atMostOnce,
  };
}

function claimIn(options: Options, computed: (given: unknown) => string): Claim | undefined {
  const option = (["unique", "throttle", "debounce"] as const).find((each) => options[each]);
  if (!option) return undefined;
  const { key = options[option], per, wait, maxWait, again } = Object(options[option]);
  const replaces = typeof options.unique === "object" && Object(options.unique).replace;
  const kind = replaces ? "replace" : again ? "again" : option;
  const ms = msOf(per ?? wait) ?? 0;
  return { kind, key: computed(key), ms, maxWaitMs: msOf(maxWait) ?? 10 * ms };
}

function retriesIn(retry: Options): Pick<Asked, "attempts" | "backoffsMs"> {
  const { attempts = 1, backoff = "exponential", delay = "1s", max = "1h" } = retry;
  const { jitter = backoff === "exponential" ? "half" : "none" } = retry;
  const backoffsMs = Array.from({ length: Number(attempts) }, (_, earlier) => {
    const factors = { immediate: 0, constant: 1, linear: earlier + 1, exponential: 2 ** earlier };
    const ms = Math.min(Number(msOf(delay)) * Object(factors)[String(backoff)], Number(msOf(max)));
    return { min: ms * Object({ none: 1, half: 0.5, full: 0 })[String(jitter)], max: ms };
  });
  return { attempts: Number(attempts), backoffsMs };
}

function timeoutIn(timeout: unknown): Asked["timeoutMs"] {
  const soft = msOf(Object(timeout).soft ?? timeout);
  if (soft === undefined) return undefined;
  return { soft, hard: msOf(Object(timeout).hard) ?? soft + HARD_AFTER_SOFT_MS };
}
