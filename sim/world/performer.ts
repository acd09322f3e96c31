import type { App } from "../../src/app/app.ts";
import type { Clock } from "../../src/base/time/clock.ts";
import type { Witness } from "../recording/recorder.ts";
import type { Ledger } from "./ledger.ts";

/** The process that executes an act, and where it records what it learns. */
export interface Performer {
  readonly app: App;
  readonly clock: Clock;
  readonly process: string;
  readonly ledger: Ledger;
  /** Absent in a storm, which has no journal of promises. */
  readonly witness?: Witness | undefined;
  note(what: string): void;
  /** Kills the process. It starts again a moment later. */
  die?(): void;
  /** Number of the process's commits of which it does not know whether they were applied. */
  doubts?(): number;
}
