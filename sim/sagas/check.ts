import type { Revision } from "../../src/store/store.ts";
import type { Invariant } from "../oracle/finding.ts";

/** Reports a violation; the revision is 0 if it concerns none. */
export type Find = (
  invariant: Invariant,
  revision: Revision,
  subject: string,
  what: string,
) => void;
