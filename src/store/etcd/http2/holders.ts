import type { Socket } from "node:net";

/**
 * Decides whether the socket of an HTTP/2 connection keeps the Node process alive. The socket is
 * referenced while at least one stream is *held*, which means that somebody waits for it. So an
 * idle connection to etcd does not prevent the process from exiting.
 */
export class Holders {
  readonly #socket: Socket;
  readonly #streams = new Set<object>();

  constructor(socket: Socket) {
    this.#socket = socket;
    socket.unref();
  }

  /** Adds `stream` to the held streams, or removes it. */
  set(stream: object, held: boolean): void {
    if (held) {
      if (this.#streams.size === 0) this.#socket.ref();
      this.#streams.add(stream);
    } else if (this.#streams.delete(stream) && this.#streams.size === 0) this.#socket.unref();
  }
}
