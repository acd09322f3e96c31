/** The main rule of saved messages. `valid-input.long.test.ts` tries the real providers. */
import type * as ai from "ai";
import { expect, test } from "vitest";
import { uiMessageOf } from "../../../src/ai/message.ts";
import { repairHistory } from "../../../src/ai/repair-message.ts";

function response(n: number): ai.UIMessageChunk[] {
  const item = (id: string) => ({ id, providerMetadata: { openai: { itemId: `${id}_${n}` } } });
  return [
    { type: "start-step" },
    { type: "reasoning-start", ...item("rs") },
    { type: "reasoning-delta", id: "rs", delta: "Hm." },
    { type: "reasoning-end", id: "rs" },
    { type: "text-start", ...item("msg") },
    { type: "text-delta", id: "msg", delta: "Hi" },
    { type: "text-end", id: "msg" },
    { type: "finish-step" },
  ];
}
const idsIn = (value: unknown) => JSON.stringify(value).match(/(rs|msg)_\d/g);

test("a saved message refers only to the responses that were finished", async () => {
  for (let length = 0; length < response(2).length; length += 1) {
    const message = await uiMessageOf("a", [...response(1), ...response(2).slice(0, length)]);
    expect(idsIn(message)).toEqual(["rs_1", "msg_1"]);
  }
});

test("a history loses a reference to reasoning whose text was stopped", async () => {
  const whole = await uiMessageOf("a", response(1));
  const half = { type: "text", text: "H", state: "done" } as const;
  const spoiled = { ...whole, parts: [...whole.parts.slice(0, -1), half] };
  const history = repairHistory([whole, spoiled, { id: "q", role: "user", parts: [half] }]);
  expect(history[0]).toEqual(whole);
  expect(history[1]?.parts).toEqual([{ type: "step-start" }, half]);
});
