export const LISTED = {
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
  "broker/moves/promote.ts unchangedGuards: keyUnchanged(due.key, due.modRevision)": {
    why: "The task alone decides whether the entry is needed, and each move of it writes its state.",
    with: ["broker/moves/promote.ts unchangedGuards: taskAsRead(read)"],
  },
};
