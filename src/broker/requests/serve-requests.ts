/**
 * The background loop that carries out requests: the enqueues, signals and cancels that users
 * have made inside their own database transactions.
 *
 * The loop is idle until the store has its first request. Then the apps that run it elect a leader.
 * The Beat cannot do this job, because it may know neither requests nor the codec. Two leaders do
 * no harm. The leader runs three loops side by side:
 *
 * - `poll` takes in committed requests: it moves them from the inbox table into the store. It has
 *   to poll, because notifications would make the application's commits wait for each other. It
 *   polls often after a request, and less often when none has come for a while.
 * - `carryOut` carries out the stored requests in order, and then waits for new ones.
 * - `pass` lets transactions that wait behind a large one go ahead, while there is a backlog.
 */

import { pause, runLoop } from "../../base/async/loop.ts";
import { standForElection } from "../../coordination/election.ts";
import { type KeyWait, untilKeys } from "../../coordination/until-keys.ts";
import type { Revision } from "../../store/store.ts";
import { REQUEST_LEADER_KEY, REQUESTS_RANGE } from "../../task/keys/request-keys.ts";
import { encodeRecord } from "../../task/records/records.ts";
import { carryOutRequests, type RequestDeps } from "./carry-out.ts";
import { passLargeTransaction } from "./carry-out-ahead.ts";
import { progressNotes } from "./progress.ts";

const LEASE_MS = 10_000;
const POLL_MS = { busy: 10, quiet: 250 };
/** For this long after a request, the leader polls at the `busy` rate. */
const BUSY_MS = 60_000;
/** The stored requests are read again after this long without a new one, in case some are left. */
const REREAD_MS = 60_000;
/** The pause of the loop `pass`, each iteration of which scans all waiting requests. */
const PASS_MS = 300;

/** Runs the loop until `signal` aborts. `runLoop` restarts it after an error. */
export function serveRequests(deps: RequestDeps, signal: AbortSignal): Promise<void> {
  const { stored } = deps;
  const value = () => encodeRecord({ id: deps.random.hex(8) });
  const election = { key: REQUEST_LEADER_KEY, value, ttlMs: LEASE_MS };
  return runLoop("requests", deps, signal, async () => {
    while (!signal.aborted) {
      const { entries, revision } = await stored.range(REQUESTS_RANGE, { limit: 1 });
      const wait = { after: revision, signal };
      if (entries.length > 0 || (await untilRequest(deps, wait))) break;
    }
    await standForElection(stored, deps, election, signal, (_, leadership) =>
      lead(deps, leadership),
    );
  });
}

async function lead(deps: RequestDeps, signal: AbortSignal): Promise<void> {
  const { stored } = deps;
  const depsWithProgress = { ...deps, noteProgress: progressNotes(stored, deps.clock) };
  let busyUntil = deps.clock.monotonic() + BUSY_MS;
  /** How many loops are carrying out requests, or taking them in. */
  let working = 0;
  const whileWorking = async <T>(act: () => Promise<T> | undefined) => {
    working += 1;
    try {
      return await act();
    } finally {
      working -= 1;
    }
  };
  const carryOut = async () => {
    while (!signal.aborted) {
      const revision = await whileWorking(() => carryOutRequests(depsWithProgress, signal));
      const limit = { clock: deps.clock, ms: REREAD_MS };
      if (await untilRequest(deps, { after: revision as Revision, signal, limit })) {
        busyUntil = deps.clock.monotonic() + BUSY_MS;
      }
    }
  };
  const pass = async () => {
    // The transactions that could not go ahead. They are not tried again until the backlog is gone.
    const skipped = new Set<string>();
    while (!signal.aborted) {
      await pause(deps, PASS_MS, signal);
      if (working === 0) skipped.clear();
      else if (!signal.aborted) await passLargeTransaction(deps, skipped, signal);
    }
  };
  const poll = async () => {
    while (!signal.aborted) {
      await whileWorking(() => stored.inbox?.requests?.takeIn());
      await pause(deps, deps.clock.monotonic() < busyUntil ? POLL_MS.busy : POLL_MS.quiet, signal);
    }
  };
  await Promise.all([carryOut, poll, pass].map((loop) => runLoop("requests", deps, signal, loop)));
}

/** Waits until a request is stored. Returns `undefined` if the wait ends without one. */
function untilRequest({ stored }: RequestDeps, wait: KeyWait) {
  return untilKeys(stored, [REQUESTS_RANGE], wait, ({ events }) =>
    events.find(({ type }) => type === "put"),
  );
}
