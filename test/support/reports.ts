import type { Revision } from "../../src/store/store.ts";
import { decodeProgress } from "../../src/task/records/decode.ts";
import type { ProgressRecord } from "../../src/task/records/records.ts";
import type { World } from "./world.ts";

/** Every progress that was ever stored of a task, in order. */
export function reportsOf(
  { storage }: World,
  id: string,
): (ProgressRecord & { readonly revision: Revision })[] {
  return storage.log.flatMap(({ revision, events }) =>
    events.flatMap((event) =>
      event.type === "put" && event.key === `task/${id}#progress`
        ? [{ revision, ...decodeProgress(event.entry.value) }]
        : [],
    ),
  );
}
