import type { Part } from "../../src/store/part.ts";
import { PassingStore } from "../../src/store/passing-store.ts";
import type { PartResult } from "../../src/store/store.ts";
import { writtenKeys } from "./troubled-store.ts";

/** A store in which a rival acts between the reads of an operation and its commit. */
export class OvertakenStore extends PassingStore {
  /** Whether a rival has finished. If not, a test has not seen its race. */
  wasOvertaken = false;
  #next: { readonly prefix: string; readonly rival: () => Promise<unknown> } | undefined;

  /** Holds the next commit that writes below `prefix` until `rival` has finished. */
  before(prefix: string, rival: () => Promise<unknown>): void {
    this.#next = { prefix, rival };
  }

  override async commit(parts: readonly Part[]): Promise<PartResult[]> {
    const next = this.#next;
    if (next && writtenKeys(parts).some((key) => key.startsWith(next.prefix))) {
      this.#next = undefined;
      await next.rival();
      this.wasOvertaken = true;
    }
    return this.below.commit(parts);
  }
}
