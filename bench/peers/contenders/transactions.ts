import pg from "pg";

const CONNECTIONS_MAX = 24;

/** An application's own connections to the database of its queue. They are opened on first use. */
export class Transactions {
  readonly #pool: pg.Pool;

  constructor(connectionString: string) {
    this.#pool = new pg.Pool({ connectionString, max: CONNECTIONS_MAX }).on("error", () => {});
  }

  /** Runs `act` between BEGIN and COMMIT. */
  async around(act: (tx: pg.PoolClient) => Promise<unknown>): Promise<void> {
    const tx = await this.#pool.connect();
    try {
      await tx.query("BEGIN");
      await act(tx);
      await tx.query("COMMIT");
    } finally {
      tx.release();
    }
  }

  close(): Promise<void> {
    return this.#pool.end();
  }
}
