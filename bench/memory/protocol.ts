import type { Connection } from "../peers/contender.ts";
import { serve } from "../peers/serving.ts";

/** Tasks at once in each worker. */
export const SLOTS = 10;

/** What a worker program is told. It loads only its own queue, so nothing else is counted. */
export interface Commands {
  work: { readonly name: string; readonly connection: Connection };
  /** Asks how many tasks and workflows have ended so far. */
  count: object;
}

/** Its answers. */
export interface Replies {
  work: null;
  count: number;
}

/** Starts a worker of the contender with that name, which calls `ended` after each task. */
export type Start = (work: Commands["work"], ended: () => void) => Promise<unknown>;

type Request = { readonly id: number } & (
  | ({ readonly do: "work" } & Commands["work"])
  | { readonly do: "count" }
);

/** Answers the commands until the input ends. */
export function serveWorker(start: Start): Promise<never> {
  let count = 0;
  return serve(async (request: Request) => {
    if (request.do === "count") return count;
    await start(request, () => {
      count += 1;
    });
    return null;
  });
}
