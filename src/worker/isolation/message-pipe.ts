/**
 * Carries messages between a worker and a runner process, one line of JSON each.
 *
 * Node's own channel is not used for them, because `process.send` and `process.on("message")` are
 * open to handlers, their libraries and Node itself.
 */
import type { Duplex } from "node:stream";

/** File descriptor of the pipe in a runner process. */
export const MESSAGES_FD = 5;

/** Sends a message. Errors are events of the pipe. */
export function sendMessage(pipe: Duplex, message: object): void {
  pipe.write(`${JSON.stringify(message)}\n`);
}

/** Calls `listener` with each complete message. */
export function onMessage<Message>(pipe: Duplex, listener: (message: Message) => void): void {
  let rest = "";
  pipe.setEncoding("utf8").on("data", (text: string) => {
    const lines = text.split("\n");
    lines[0] = rest + lines[0];
    rest = lines.pop() ?? "";
    for (const line of lines) listener(JSON.parse(line));
  });
}
