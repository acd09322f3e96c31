import { expect, test } from "vitest";
import type { StreamEvent } from "../task/define/stream.ts";
import { ChatLog, childChunk } from "./chat-stream.ts";

test("ChatLog: the result of a child task is not compared with every call that waits", () => {
  const log = new ChatLog();
  const add = (value: unknown) => log.add({ type: "chunk", part: "own", value } as StreamEvent);
  const ids = Array.from({ length: 100 }, (_, n) => `call-${n}`);
  for (const id of ids) add(childChunk(id, id));
  let reads = 0;
  for (const id of ids) {
    log.add({ type: "chunk", part: id, step: id, value: "Hi" } as StreamEvent);
    add({
      type: "tool-output-available",
      get toolCallId() {
        reads += 1;
        return id;
      },
    });
  }
  expect(reads).toBeLessThan(5 * ids.length);
  expect(log.chunks().filter(({ preliminary }) => preliminary)).toEqual([]);
});
