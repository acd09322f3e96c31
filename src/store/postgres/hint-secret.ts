import { HintCipher } from "./hints.ts";
import { secretSql } from "./sql/hints.ts";
import type { SqlRequest, Statements } from "./statements.ts";

/** This process's copy of the secret of hints (`hints.ts`), which a restart or restore replaces. */
export class HintSecret {
  readonly #statements: Statements;
  readonly #text: string;
  #cipher: HintCipher | undefined;
  #isOutdated = false;
  #isLoading = false;

  constructor(statements: Statements, s: string) {
    this.#statements = statements;
    this.#text = secretSql(s);
  }

  /** `undefined` if the schema is not upgraded, and while an outdated secret is read again. */
  cipher(): HintCipher | undefined {
    if (this.#isOutdated && !this.#isLoading) {
      this.load({ isOnce: true }).catch(() => this.forget());
    }
    return this.#cipher;
  }

  /** The secret is read again when it is next needed. */
  forget(): void {
    this.#cipher = undefined;
    this.#isOutdated = true;
  }

  /** Takes a secret that has been read already. */
  use(hex: string): void {
    this.#cipher = new HintCipher(hex);
    this.#isOutdated = false;
  }

  /** Reads the secret. @throws StoreError */
  async load(tries: Pick<SqlRequest, "isOnce" | "budgetMs">): Promise<void> {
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
