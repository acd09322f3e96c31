export const LISTED = {
  "broker/moves/lost-wake-ups.ts keepSleepingPart: keyUnchanged(due.key, due.modRevision)": {
    why: "The due entry of a sleeping task changes only together with its state.",
    with: ["broker/moves/lost-wake-ups.ts keepSleepingPart: stateAsRead(task)"],
  },
  "broker/moves/stop-keys.ts verifyOrDeleteStopKey: keyUnchanged(key, modRevision)": {
    why: "While the workflow's state lets its steps run, any version of its stop key is obsolete.",
    with: ["broker/moves/stop-keys.ts verifyOrDeleteStopKey: taskAsRead(read)"],
  },
};
