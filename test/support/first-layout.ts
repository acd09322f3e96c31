import { put } from "../../src/store/part.ts";
import type { Store } from "../../src/store/store.ts";
import { encodeRecord } from "../../src/task/records/records.ts";

/** Gives a store layout 2, as 0.4.0 to 0.6.0 did if it was empty. */
export async function useSecondLayout(store: Store): Promise<void> {
  const writes = [put("meta", encodeRecord({ schema: 2, createdAt: 0, unused: 1 }))];
  await store.commit([{ guards: [], writes }]);
}

/** Gives a store layout 1, as if an earlier release had created it. */
export async function useFirstLayout(store: Store): Promise<void> {
  const writes = [put("meta", encodeRecord({ schema: 1, createdAt: 0 }))];
  await store.commit([{ guards: [], writes }]);
}

/** Gives a store layout 3, without the index of tasks, as 0.7.0 to 0.11.0 did if it was empty. */
export async function useThirdLayout(store: Store): Promise<void> {
  const writes = [put("meta", encodeRecord({ schema: 3, createdAt: 0, unused: 1, salt: "salt" }))];
  await store.commit([{ guards: [], writes }]);
}
