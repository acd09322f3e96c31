export const LISTED = {
  "task/nodes/callers.ts confirmCaller: keyPresent(key)": {
    why: "A probe: the commit only reads, and a task that is missing has no caller either way.",
  },
  "task/nodes/nodes.ts enrolNode: probedReads.map(keyAbsent)": {
    why: "A probe: it tests the agent's permission to read keys that never exist.",
  },
};
