/** W16: repeated names in the usual worlds. */
import { chanceFor } from "../engine/chance.ts";
import type { Diary } from "../sagas/diary.ts";
import { sharedName, Uses } from "./uses.ts";

/** Lets the workflows of a world repeat their names. */
export function usesOf(seed: number, diary: Diary): Uses {
  const isForAll = chanceFor(seed, "names").happens(0.3);
  const uses = new Uses({
    // After its own I/O, a handler would only be refused. The model plays that case.
    nameOf: (_, kind, input) =>
      JSON.stringify(input).includes('"lateMs"') ? undefined : sharedName(kind, isForAll),
    hasOwnIo: () => false,
    onWrong: (id, what) => diary.onWrong("W16", id, what),
    onRefused: (reason, id) => {
      diary.count(`name refused for ${reason}`);
      diary.refused.add(id);
    },
    onRepeated: () => diary.count("repeated name"),
  });
  diary.keyOfStep = (id, fence, label) => uses.keyOf(id, fence, label);
  return uses;
}
