import type { CancelTimer, Clock } from "../../base/clock.ts";
import type { Revision } from "../store.ts";
import { Connection } from "./connection.ts";
import { channelOf, type PostgresLocation } from "./url.ts";

/** How often the log is read while there are no notifications. */
const POLL_MS = 100;
/** Pause before the next try to listen. */
const AGAIN_MS = 1_000;

/**
 * Says when there may be new revisions. Nothing depends on it but speed: the log is the only source
 * of changes, and the regular tick shows what was not announced.
 *
 * It listens on a connection of its own. A pooler would hand that connection's notifications to
 * other clients, so behind one it polls instead, as it does while it cannot connect.
 */
export class Listener {
  readonly #location: PostgresLocation;
  readonly #clock: Clock;
  readonly #hear: (revision?: Revision) => void;
  /** Set while it listens. */
  #connection: Connection | undefined;
  #isClosed = false;
  /** The earliest time for the next try; infinite during one, and behind a pooler. */
  #connectsAt = 0;
  #cancelPoll: CancelTimer | undefined;

  /** `hear` gets the revision if it is known. */
  constructor(location: PostgresLocation, clock: Clock, hear: (revision?: Revision) => void) {
    this.#location = location;
    this.#clock = clock;
    this.#hear = hear;
    this.#poll();
  }

  /** Connects anew, because the server may have been replaced without closing the connection. */
  renew(): void {
    this.#lose(this.#connection);
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelPoll?.();
    this.#connection?.close();
  }

  #poll(): void {
    this.#cancelPoll = undefined;
    if (this.#isClosed || this.#connection) return;
    if (this.#clock.monotonic() >= this.#connectsAt) void this.#connect();
    this.#cancelPoll = this.#clock.after(POLL_MS, () => {
      this.#hear();
      this.#poll();
    });
  }

  async #connect(): Promise<void> {
    const { listener, connection: url, schema } = this.#location;
    this.#connectsAt = Number.POSITIVE_INFINITY;
    let connection: Connection | undefined;
    try {
      connection = await Connection.open(listener ?? url, this.#clock, () =>
        this.#lose(connection),
      );
      if (this.#isClosed || (listener === undefined && !(await connection.isDirect()))) {
        connection.close();
        return;
      }
      await connection.listen(channelOf(schema), (payload) => this.#hear(Number(payload)));
      this.#connection = connection;
      if (this.#isClosed) connection.close();
      else this.#hear();
    } catch {
      connection?.close();
      this.#connectsAt = this.#clock.monotonic() + AGAIN_MS;
    }
  }

  #lose(connection: Connection | undefined): void {
    if (connection === undefined || connection !== this.#connection) return;
    this.#connection = undefined;
    this.#connectsAt = 0;
    connection.close();
    if (!this.#cancelPoll) this.#poll();
  }
}
