/**
 * Carries messages between a worker and a process that runs its isolated tasks (a *runner*), as one
 * line of JSON each.
 *
 * Node's IPC channel is not used, because handlers, their libraries and Node itself can also send
 * and receive on it, with `process.send` and `process.on("message")`.
 */

import type { Duplex } from "node:stream";
import { parseMarked, stringifyStored } from "../../base/non-finite.ts";

/** File descriptor of the pipe in a runner process. */
export const MESSAGES_FD = 5;

/** Sends a message. A failure is not thrown; the pipe emits it as an `error` event. */
export function sendMessage(pipe: Duplex, message: object): void {
  pipe.write(`${stringifyStored(message)}\n`);
}

/** Calls `listener` with each complete message. */
export function onMessage<Message>(pipe: Duplex, listener: (message: Message) => void): void {
  let partialLine = "";
  pipe.setEncoding("utf8").on("data", (text: string) => {
    const lines = text.split("\n");
    lines[0] = partialLine + lines[0];
    partialLine = lines.pop() ?? "";
    for (const line of lines) listener(parseMarked(line) as Message);
  });
}
