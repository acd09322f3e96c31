import type { CHANGES } from "../../../src/broker/why/changes.ts";
import type { Stage } from "./stage.ts";

type Changes = typeof CHANGES;

/** For each of these changes, the incidents in which it is advised and then carried out. */
export type Cases<Name extends keyof Changes = keyof Changes> = {
  readonly [Each in Name]: {
    readonly [incident: string]: (stage: Stage, change: Changes[Each]) => Promise<void>;
  };
};

/** An error with a code, as a library throws it. */
export function coded(code: string): () => Error {
  return () => Object.assign(new Error("It did not work."), { code });
}
