import { expect, test } from "vitest";
import { framed, MessageReader } from "./message-reader.ts";

const messages = ["one", "", "another one"].map((text) => Buffer.from(text));
const bytes = Buffer.concat(messages.map(framed));

test("messages are complete, however the stream splits them", () => {
  for (let size = 1; size <= bytes.length; size += 1) {
    const reader = new MessageReader(100);
    const read: Buffer[] = [];
    for (let at = 0; at < bytes.length; at += size) {
      reader.read(bytes.subarray(at, at + size), (message) => read.push(message));
    }
    expect(read).toEqual(messages);
  }
});

test("a message that is too large is refused before any of it is kept", () => {
  const reader = new MessageReader(10);
  const head = framed(Buffer.alloc(11)).subarray(0, 5);
  expect(() => reader.read(head, () => {})).toThrow(
    "The response has 11 bytes; the maximum is 10.",
  );
});
