/**
 * Detects a dead HTTP/2 connection to etcd. While a response is outstanding and nothing has arrived
 * for a while, the monitor has the connection send a ping. If still nothing arrives, it reports the
 * server as silent, and the connection closes itself.
 */
import type { CancelTimer, Clock } from "../../../base/time/clock.ts";
import { limitSilence } from "../../../base/time/silence.ts";

/**
 * The server is pinged after this much silence. etcd closes connections that ping more often than
 * every 5 s.
 */
const PING_MS = 10_000;
/** How long the server has to send anything after a ping. */
const PONG_MS = 3_000;

/** What the monitor needs of its connection. */
export interface MonitoredConnection {
  readonly awaitsResponse: boolean;
  ping(): void;
  onPingTimeout(): void;
}

/** Checks that a server is alive while an answer is due. */
export class PingMonitor {
  readonly #clock: Clock;
  readonly #connection: MonitoredConnection;
  #heardAt = 0;
  #cancelTimer: CancelTimer | undefined;

  constructor(clock: Clock, connection: MonitoredConnection) {
    this.#clock = clock;
    this.#connection = connection;
  }

  /** Starts monitoring, unless it is running already or no response is outstanding. */
  begin(): void {
    if (this.#cancelTimer !== undefined || !this.#connection.awaitsResponse) return;
    this.#heardAt = this.#clock.monotonic();
    this.#cancelTimer = this.#clock.after(PING_MS, () => this.#check());
  }

  /** Something arrived from the server. */
  noteActivity(): void {
    if (this.#cancelTimer !== undefined) this.#heardAt = this.#clock.monotonic();
  }

  end(): void {
    this.#cancelTimer?.();
  }

  #check(): void {
    this.#cancelTimer = undefined;
    if (!this.#connection.awaitsResponse) return;
    const silentMs = this.#clock.monotonic() - this.#heardAt;
    if (silentMs < PING_MS) {
      this.#cancelTimer = this.#clock.after(PING_MS - silentMs, () => this.#check());
      return;
    }
    this.#connection.ping();
    const heardBeforePing = this.#heardAt;
    this.#cancelTimer = limitSilence(this.#clock, { ms: PONG_MS }, () => {
      this.#cancelTimer = undefined;
      if (this.#heardAt === heardBeforePing) this.#connection.onPingTimeout();
      else this.begin();
    });
  }
}
