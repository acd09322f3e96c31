import type { JobLists } from "./job-lists.ts";
import type { FinishedStatus } from "./types.ts";

/** compat(data): {@link JobLists.surplus} in a store without the index of tasks. */
export async function scanSurplus(
  lists: JobLists,
  status: FinishedStatus,
  id: string,
  endedAt: number,
  kept: number,
): Promise<string[]> {
  const ids = await lists.ids(status);
  const own = ids.lastIndexOf(id);
  const newestFirst = own < 0 ? ids.toReversed() : ids.slice(0, own + 1).reverse();
  for await (const tasks of lists.read(status, [newestFirst])) {
    const last = tasks.find(({ finishedAt }) => Number(finishedAt) <= endedAt);
    if (last) return ids.slice(0, Math.max(0, ids.lastIndexOf(last.id) + 1 - kept));
  }
  return [];
}
