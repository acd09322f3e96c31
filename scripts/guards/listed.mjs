// The guards that no test can need alone, by the names that scripts/guards.mjs prints.

/** Their commits only read, or test the store. */
const PROBES = {
  "diagnosis/store-latency.ts probeStore: keyAbsent(key)": {
    why: "It times a guarded write, to a random key that nobody else has.",
  },
  "store/fresh-reads.ts #forgetIfRestored: keyAbsent('unused')": {
    why: "The commit only asks for the store's revision, and nobody writes its key.",
  },
  "store/postgres/commit.ts guardArrays: keyAbsent(REQUEST_PREFIX)": {
    why: "It has no writes. Its refusal tells the driver that the store has had a request.",
  },
  "task/nodes/callers.ts confirmCaller: keyPresent(key)": {
    why: "The commit only reads, and a task that is missing has no caller either way.",
  },
  "task/nodes/nodes.ts enrolNode: probedReads.map(keyAbsent)": {
    why: "It tests the agent's permission to read keys that never exist.",
  },
};

/** Another check covers them. `with` names it if it is a guard: a test must fail without both. */
const COVERED = {
  "beat/deadlines.ts checkTimedClaim: keyUnchanged(entry.key, entry.modRevision)": {
    why: "The entry is only ever written with its claim, and a second deletion changes nothing.",
    with: ["beat/deadlines.ts checkTimedClaim: keyUnchanged(claim, claimEntry?.modRevision ?? 0)"],
  },
  "beat/deadlines.ts ensureOverKey: keyAbsent(treeStopKey(id))": {
    why: "A second write loses only `marked`, for which `advanceLeftover` tests the key's version.",
  },
  "beat/replaced-claims.ts checkUniqueClaim: keyUnchanged(entry.key, entry.modRevision)": {
    why: "The entry is only ever written with its claim, whose copy stays if the claim is deleted.",
    with: [
      "beat/replaced-claims.ts checkUniqueClaim: keyUnchanged(claim, claimEntry?.modRevision ?? 0)",
      "beat/replaced-claims.ts checkUniqueClaim: keyUnchanged(copy, copyEntry?.modRevision ?? 0)",
    ],
  },
  "broker/moves/adopt.ts buildAdoption: keyPresent(cancelKey)": {
    why: "The request to cancel an attempt is deleted only once the task's state has changed.",
    with: ["broker/moves/adopt.ts buildAdoption: stateAsRead(task)"],
  },
  "broker/moves/lost-wake-ups.ts keepSleepingPart: keyUnchanged(due.key, due.modRevision)": {
    why: "The due entry of a sleeping task changes only together with its state.",
    with: ["broker/moves/lost-wake-ups.ts keepSleepingPart: stateAsRead(task)"],
  },
  "broker/moves/promote.ts unchangedGuards: keyUnchanged(due.key, due.modRevision)": {
    why: "The task alone decides whether the entry is needed, and each move of it writes its state.",
    with: ["broker/moves/promote.ts unchangedGuards: taskAsRead(read)"],
  },
  "broker/moves/rescue.ts rescuePart: keyPresent(cancelKey)": {
    why: "The request to cancel an attempt is deleted only once the task's state has changed.",
    with: ["broker/moves/task-rescue.ts #decide: stateAsRead(read)"],
  },
  "broker/moves/stop-keys.ts verifyOrDeleteStopKey: keyUnchanged(key, modRevision)": {
    why: "While the workflow's state lets its steps run, any version of its stop key is obsolete.",
    with: ["broker/moves/stop-keys.ts verifyOrDeleteStopKey: taskAsRead(read)"],
  },
};

/** @type {Record<string, { why: string, with?: string[] }>} */
export const LISTED = { ...PROBES, ...COVERED };

/** Only PostgreSQL gets the guards of these files, so long tests must need them. */
export const OF_POSTGRES = [
  "broker/requests/consumption.ts",
  "broker/requests/remove-requests.ts",
  "broker/requests/request-order.ts",
];
