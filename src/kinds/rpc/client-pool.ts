/** Shares gRPC clients between calls to the same address, so that not every call must connect. */
import type { Client } from "@grpc/grpc-js";
import type { TlsFiles, TlsMaterial } from "../../base/security/tls-files.ts";
import { type CancelTimer, systemClock } from "../../base/time/clock.ts";
import { createGrpcClient, FILES_MS } from "./grpc-client.ts";

const IDLE_MS = 30_000;

interface Pooled {
  readonly client: Client;
  /** The certificates of its connections. */
  readonly material: TlsMaterial | undefined;
  users: number;
  cancelIdle: CancelTimer;
}

/** One client per address, kept while calls are under way and for 30 s afterwards. */
export class ClientPool {
  readonly #tls: TlsFiles | undefined;
  readonly #clients = new Map<string, Pooled>();

  constructor(tls: TlsFiles | undefined) {
    this.#tls = tls;
  }

  async use<T>(address: string, act: (client: Client) => Promise<T>): Promise<T> {
    const pooled = this.#take(address);
    try {
      return await act(pooled.client);
    } finally {
      pooled.users -= 1;
      if (pooled.users === 0) this.#closeWhenIdle(address, pooled);
    }
  }

  #take(address: string): Pooled {
    let pooled = this.#clients.get(address);
    // This is the same object until the certificates' files change.
    const material = this.#tls?.(FILES_MS);
    // Renewed certificates need a new client; the old one closes after its last call.
    if (!pooled || pooled.material !== material) {
      const client = createGrpcClient(address, material);
      pooled = { client, material, users: 0, cancelIdle: () => {} };
    }
    this.#clients.set(address, pooled);
    pooled.cancelIdle();
    pooled.users += 1;
    return pooled;
  }

  #closeWhenIdle(address: string, pooled: Pooled): void {
    pooled.cancelIdle = systemClock.after(IDLE_MS, () => {
      if (this.#clients.get(address) === pooled) this.#clients.delete(address);
      pooled.client.close();
    });
  }
}
