/** What users may have set for a queue or a limit, at each time. */
import { callsOf, effectOf, type Possible, possibleValues } from "./calls.ts";
import type { Call, Journal, Limit } from "./journal.ts";
import { msOf, numberOf } from "./options.ts";
import { NEVER, overlaps, type Span, within } from "./spans.ts";

/** The number of a limit. */
export type LimitNumber = Pick<Limit, "count" | "perMs">;

/** The name of the permits that the tasks of one limit and key share. */
export function semaphoreOf({ name, key }: Limit): string {
  return key === undefined ? name : `${name}/${key}`;
}

function callsFor(journal: Journal, name: string, ...methods: readonly string[]): Call[] {
  return callsOf(journal, ...methods).filter(({ subject }) => subject === name);
}

/** Whether a queue is paused. */
export function queuePauses(journal: Journal, queue: string): Possible<boolean>[] {
  const calls = callsFor(journal, queue, "queues.pause", "queues.resume");
  const writes = calls.map((call) => [call, call.method === "queues.pause"] as const);
  return possibleValues(journal, false, writes);
}

/** Whether a task type is paused. */
export function typePauses(journal: Journal, name: string): Possible<boolean>[] {
  const calls = callsFor(journal, name, "types.pause", "types.resume");
  const writes = calls.map((call) => [call, call.method === "types.pause"] as const);
  return possibleValues(journal, false, writes);
}

/** A queue's `concurrency`. */
export function queueSlots(journal: Journal, queue: string): Possible<number>[] {
  const writes = callsFor(journal, queue, "queues.set")
    .filter(({ options }) => "concurrency" in options)
    .map((call) => [call, Number(call.options.concurrency ?? NEVER)] as const);
  return possibleValues(journal, NEVER, writes);
}

/** The number for a key comes before that of the whole limit, and that before the task's own. */
export function limitNumbers(journal: Journal, limit: Limit): Possible<LimitNumber>[] {
  const calls = callsFor(journal, limit.name, "limits.set", "limits.remove");
  const setFor = (key: string | undefined) => {
    const writes = calls.flatMap((call): [Call, LimitNumber | undefined][] => {
      if (call.method === "limits.remove") return [[call, undefined]];
      return call.options.key === key ? [[call, numberOf(call.options)]] : [];
    });
    return possibleValues(journal, undefined, writes);
  };
  const ofAll = setFor(undefined).map((each) => ({ ...each, value: each.value ?? limit }));
  if (limit.key === undefined) return ofAll;
  return setFor(limit.key).flatMap(({ value, ...span }) => {
    if (value) return [{ ...span, value }];
    return ofAll.flatMap((each) => within(span, [each]).map((part) => ({ ...each, ...part })));
  });
}

/** When a limit may be paused for a key, and when it certainly is. */
export function limitPauses(journal: Journal, limit: Limit): { may: Span[]; is: Span[] } {
  const calls = callsFor(journal, limit.name, "limits.pause", "limits.resume", "limits.remove");
  const pauses = { may: [] as Span[], is: [] as Span[] };
  for (const pause of calls.filter(({ method }) => method === "limits.pause")) {
    const { key } = pause.options;
    if (key !== undefined && key !== limit.key) continue;
    const forMs = msOf(pause.options.for) ?? NEVER;
    const { from, until: landedAt } = effectOf(journal, pause);
    const others = calls.filter(
      (call) => call !== pause && (call.method === "limits.remove" || call.options.key === key),
    );
    const resumes = others.filter(
      (call) => call.method !== "limits.pause" && call.outcome === "done" && call.from > landedAt,
    );
    pauses.may.push({ from, until: Math.min(landedAt + forMs, ...resumes.map((it) => it.until)) });
    if (pause.outcome !== "done") continue;
    const later = others.filter((call) =>
      overlaps(effectOf(journal, call), { from, until: NEVER }),
    );
    const until = Math.min(from + forMs, ...later.map((call) => call.from));
    pauses.is.push({ from: pause.until, until });
  }
  return pauses;
}
