/**
 * Decides whether a Beat may trust its clock. What a leader does because of the time cannot be
 * undone: it removes results, expires tasks and starts others. So a Beat whose clock may be ahead
 * does not lead, and another one does. It takes part in the election again after {@link DOUBT_MS},
 * or once its clock was set back.
 *
 * While a Beat leads, `steady-clock.ts` detects a leap of its wall clock. When it is elected, it
 * compares its time with that of the last heartbeat. A small gap is fine. A large one means that
 * nobody led in between, or that this clock is ahead. To tell these apart:
 *
 * - If the heartbeat came from this host, the uptime shows the real gap.
 * - Otherwise some workers are asked for their time. The clock is doubted if half of them find it
 *   ahead, or none answers. After a period of doubt, more than half must find it ahead.
 * - Without any workers, the Beat trusts its own clock.
 *
 * A clock that is behind needs no check: the Beat never moves a stored time, so it is only late.
 */
import { hostname } from "node:os";
import { pause, type Runtime } from "../base/async/loop.ts";
import { CLOCKS_APART_MS, type Clock, isSystemClock, uptimeMs } from "../base/time/clock.ts";
import { fieldsIn } from "../base/values/json.ts";
import { readKernelFile } from "../host/meter/read-text.ts";
import { put } from "../store/part.ts";
import type { Store } from "../store/store.ts";
import { DOUBT_KEY } from "../task/keys/diagnosis-keys.ts";
import { PREFIX } from "../task/keys/families.ts";
import { heartbeatKey } from "../task/keys/keyspace.ts";
import { askAhead } from "../task/processes/time-question.ts";
import { readWorkers } from "../task/read/live-workers.ts";
import { encodeRecord } from "../task/records/records.ts";
import { LEAP_MS } from "./steady-clock.ts";

/** How long a Beat whose clock may be ahead does not lead. */
export const DOUBT_MS = 60_000;
const WORKERS_ASKED_MAX = 9;
const POLL_MS = 1_000;

/** Identifies the boot of a host, and how long ago it was. */
export interface BootTime {
  readonly boot?: string;
  readonly upMs?: number;
}

/** Empty if the system does not tell, and on simulated clocks. */
export function bootTime(clock: Clock): BootTime {
  const file = "/proc/sys/kernel/random/boot_id";
  const boot = isSystemClock(clock) ? readKernelFile(file)?.trim() : undefined;
  return boot ? { boot, upMs: Math.round(uptimeMs(clock)) } : {};
}

/**
 * Returns by how many milliseconds this clock seems to be ahead, or 0 if it can be trusted. A newly
 * elected Beat calls this. `rested` means that the Beat has just sat out a period of doubt; then it
 * takes stronger evidence to doubt it again. `LEAP_MS` is the tolerated difference.
 */
export async function aheadOfOthers(
  store: Store,
  runtime: Runtime,
  rested: boolean,
): Promise<number> {
  const { clock, random } = runtime;
  const last = await store.get(heartbeatKey(PREFIX.task));
  const { at, boot, upMs = 0 }: BootTime & { at?: number } = fieldsIn(last?.value);
  const gapMs = at === undefined ? 0 : clock.now() - at;
  if (gapMs <= LEAP_MS) return 0;
  const ownBoot = bootTime(clock);
  // The last heartbeat came from this boot of this host, so the uptime shows the real gap.
  if (boot !== undefined && boot === ownBoot.boot) {
    const leaptMs = gapMs - ((ownBoot.upMs ?? 0) - upMs);
    if (leaptMs <= LEAP_MS) return 0;
    if (!rested) return leaptMs;
  }
  const workers = (await readWorkers(store)).map((worker) => ({ worker, rank: random.next() }));
  const sample = workers.sort((a, b) => a.rank - b.rank).slice(0, WORKERS_ASKED_MAX);
  const asked = sample.map(({ worker }) => worker);
  const answers = await askAhead(store, runtime, asked);
  // No worker answers, so an outage cannot be told from a wrong clock. Be cautious the first time.
  if (answers.length === 0 && sample.length > 0 && !rested) return gapMs;
  // Each answer is how far this clock is ahead of a worker's. Ignore workers whose time lies before
  // the last heartbeat, because their own clocks are behind.
  const plausible = answers.filter((ms) => ms < gapMs + CLOCKS_APART_MS).sort((a, b) => a - b);
  // Of an even number of answers, take the upper median at first, and the lower after a rest.
  const medianMs = plausible[Math.floor((plausible.length - (rested ? 1 : 0)) / 2)] ?? 0;
  return medianMs > LEAP_MS ? medianMs : 0;
}

/**
 * Waits until the Beat may be a candidate again: its clock was set back, or {@link DOUBT_MS} have
 * passed.
 */
export async function rest(runtime: Runtime, signal: AbortSignal): Promise<void> {
  const { clock } = runtime;
  const [wall, monotonic] = [clock.now(), clock.monotonic()];
  for (let pastMs = 0; pastMs < DOUBT_MS && !signal.aborted;) {
    await pause(runtime, POLL_MS, signal);
    pastMs = clock.monotonic() - monotonic;
    if (clock.now() - wall < pastMs - LEAP_MS) return;
  }
}

/** Tells `etask doctor` about the doubt, in a leased key that expires after {@link DOUBT_MS}. */
export async function recordClockDoubt(store: Store, aheadMs: number): Promise<void> {
  const { id } = await store.grant(DOUBT_MS);
  const value = encodeRecord({ host: hostname(), pid: process.pid, aheadMs });
  await store.commit([{ guards: [], writes: [put(DOUBT_KEY, value, id)] }]);
}
