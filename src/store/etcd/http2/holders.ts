import type { Socket } from "node:net";

/** The streams that somebody waits for. Without any, the socket does not keep the process alive. */
export class Holders {
  readonly #socket: Socket;
  readonly #streams = new Set<object>();

  constructor(socket: Socket) {
    this.#socket = socket;
    socket.unref();
  }

  /** Sets whether `stream` is one of them. */
  set(stream: object, held: boolean): void {
    if (held) {
      if (this.#streams.size === 0) this.#socket.ref();
      this.#streams.add(stream);
    } else if (this.#streams.delete(stream) && this.#streams.size === 0) this.#socket.unref();
  }
}
