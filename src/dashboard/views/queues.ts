import { viewHeldWork } from "../../broker/why/why-queue.ts";
import type { QueueList } from "../../client/overview-answer.ts";
import { momentOf, type View } from "./view.ts";

/** `GET api/queues` */
export const QUEUES: View = {
  right: "read",
  fresh: 2_000,
  read: async (world) => {
    const { queues } = await viewHeldWork(world.store, world.now);
    return { rows: queues as unknown as QueueList["rows"], ...momentOf(world) } satisfies QueueList;
  },
};
