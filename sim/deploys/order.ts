/** What the checks of deploys remember of one workflow. */
import { Acceptances } from "./acceptances.ts";
import type { Call, Recorded } from "./call.ts";
import type { Version } from "./changes.ts";
import { OpenWaits } from "./open-waits.ts";
import { PassedWork } from "./passed-work.ts";

/** One workflow, through all calls of its handler. */
export class Order {
  /** By the names of steps. */
  readonly records: Map<string, Recorded> = new Map();
  /** The steps and children whose success is stored. */
  readonly succeeded: Set<string> = new Set();
  /** Those whose undo is recorded, and those whose undo has run. */
  readonly undoable: Set<string> = new Set();
  readonly undone: Set<string> = new Set();
  /** While it runs: the revision of its take, and the call that may write. */
  takenAt: number | undefined;
  call: Call | undefined;
  /** The version that has paused it in its last attempt. */
  pausedBy: Version | undefined;
  /** It has started work while a branch slept, and recorded work was unrequested. */
  hasWorkedBesideSleep = false;
  /** It has started work behind a removed step, as rule 16 allows, and that step has an undo. */
  hasWorkedBehindUndo = false;
  /** One version has paused it at a finished step, which an edit has moved to a later place. */
  hasMovedStep = false;
  /** The versions that have paused its undos, and lack an undo of the other one. */
  readonly lackingUndo: Set<Version> = new Set();
  /** The versions that have paused it, and lack work of the other one. */
  readonly lackingWork: Set<Version> = new Set();
  readonly accepted: Acceptances = new Acceptances();
  readonly waits: OpenWaits = new OpenWaits();
  readonly passed: PassedWork = new PassedWork();
  /** It is paused by what a query or the clock says, which no deploy takes back. */
  needsOperator = false;
  isWarned = false;
  isCancelled = false;

  /** The successful work whose undo has not run. */
  owedUndos(): string[] {
    return [...this.undoable].filter((name) => this.succeeded.has(name) && !this.undone.has(name));
  }
}
