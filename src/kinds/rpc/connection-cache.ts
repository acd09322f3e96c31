import type { TlsFiles, TlsMaterial } from "../../base/security/tls-files.ts";
import { AgentConnection, type Dial } from "./agent-connection.ts";
import { FILES_MS } from "./grpc-client.ts";

/** A connection, and the certificates with which it was made. */
type Cached = { readonly connection: AgentConnection; readonly material: TlsMaterial | undefined };

/** A worker's connections to one agent: one for each TLS configuration, or for plain text. */
export class ConnectionCache {
  readonly #dial: Dial;
  readonly #current = new Map<TlsFiles | undefined, Cached>();
  /** Replaced connections, which calls may still be using. */
  readonly #outdated: AgentConnection[] = [];

  constructor(dial: Dial) {
    this.#dial = dial;
  }

  /** Returns the shared connection for `tls`, or a new one if the certificates have changed. */
  get(address: string, tls: TlsFiles | undefined): AgentConnection {
    const material = tls?.(FILES_MS);
    const cached = this.#current.get(tls);
    if (cached && cached.material === material) return cached.connection;
    if (cached) this.#outdated.push(cached.connection);
    const connection = new AgentConnection(address, material, this.#dial);
    this.#current.set(tls, { connection, material });
    return connection;
  }

  /** Makes the next `get` connect anew, unless `connection` has been replaced already. */
  discard(tls: TlsFiles | undefined, connection: AgentConnection): void {
    if (this.#current.get(tls)?.connection !== connection) return;
    this.#current.delete(tls);
    this.#outdated.push(connection);
  }

  closeOutdated(): void {
    for (const connection of this.#outdated.splice(0)) connection.close();
  }

  closeAll(): void {
    this.closeOutdated();
    for (const { connection } of this.#current.values()) connection.close();
    this.#current.clear();
  }
}
