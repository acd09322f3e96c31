import type { Part } from "../../src/store/part.ts";
import { familyOfKey } from "../../src/task/keys/families.ts";

/** The error for a commit that writes a key outside the table of key families, if it does. */
export function undeclaredIn(parts: readonly Part[]): Error | undefined {
  for (const { writes } of parts) {
    for (const { op, key } of writes) {
      if (op !== "put" || familyOfKey(key)) continue;
      return new Error(`The key ${key} has no family. Declare it in src/task/keys/families.ts.`);
    }
  }
  return undefined;
}
