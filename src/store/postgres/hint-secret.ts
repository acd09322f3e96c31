import { HintCipher } from "./hints.ts";
import { secretSql } from "./sql/hints.ts";
import type { Statements, TryLimits } from "./statements.ts";

/**
 * Caches the secret with which *hints* are encrypted and signed. A hint is the list of changed keys
 * in a commit's notification (`hints.ts`).
 *
 * The secret is a row in the database, which is read when the store opens. The server replaces it
 * after a restart or restore. The store then calls `forget`, and the next call of `cipher` starts
 * to read the new secret in the background. Until that arrives, the process works without hints.
 */
export class HintSecret {
  readonly #statements: Statements;
  readonly #text: string;
  #cipher: HintCipher | undefined;
  /** Set by `forget`: the secret must be read again, even if a read is under way. */
  #isOutdated = false;
  #isLoading = false;

  constructor(statements: Statements, quotedSchema: string) {
    this.#statements = statements;
    this.#text = secretSql(quotedSchema);
  }

  /** `undefined` while the secret is being read again, and if an outdated schema has none. */
  cipher(): HintCipher | undefined {
    if (this.#isOutdated && !this.#isLoading) {
      this.load({ isOnce: true }).catch(() => this.forget());
    }
    return this.#cipher;
  }

  forget(): void {
    this.#cipher = undefined;
    this.#isOutdated = true;
  }

  /** Sets a secret that the caller has already read with another query. */
  use(hex: string): void {
    this.#cipher = new HintCipher(hex);
    this.#isOutdated = false;
  }

  /** Reads the secret. @throws StoreError */
  async load(tries: TryLimits): Promise<void> {
    this.#isOutdated = false;
    this.#isLoading = true;
    try {
      const [hex] = await this.#statements.row({ text: this.#text, columns: ["hex?"], ...tries });
      if (hex && !this.#isOutdated) this.#cipher = new HintCipher(hex);
    } finally {
      this.#isLoading = false;
    }
  }
}
