/** What stands between a process and the network in a world with restores. */
import type { Epochs } from "../../src/store/epochs.ts";
import type { Revision } from "../../src/store/store.ts";
import type { TaskContext } from "../../src/task/define/context.ts";
import type { Life } from "../engine/scheduler.ts";

/** A request to the store. */
export interface Request<Answer> {
  readonly what: string;
  /** Whether it writes. */
  readonly writes: boolean;
  /** Executes the request, on time or `late`. */
  readonly act: (late: boolean) => Answer;
}

/** Sends one request over the network. */
export type Exchange = <Answer>(request: Request<Answer>) => Promise<Answer>;

/** What a process knows of the store's history. `restores/link.ts` explains the members. */
export interface ProcessLink {
  readonly process: Life;
  readonly epochs: Epochs;
  readonly losses: number;
  readonly toldIn: number;
  readonly isBehind: boolean;
  readonly isInDoubt: boolean;
  readonly ask: Exchange;
  isLost(revision: Revision): boolean;
  span(): () => boolean;
  saw(revision: Revision): void;
  prove(): void;
  handles(context: Pick<TaskContext, "id" | "signal">): Disposable;
}
