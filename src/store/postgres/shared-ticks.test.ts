import { expect, test } from "vitest";
import { createVirtualClock } from "../../testing/virtual-clock.ts";
import { HintCipher } from "./hints.ts";
import { TickStamps } from "./shared-ticks.ts";

test("ticks: a stamp counts once, and only if it is new, signed and another's", async () => {
  const clock = createVirtualClock();
  const open = (secret = "a") => new TickStamps({ cipher: () => new HintCipher(secret) }, clock);
  const [sender, receiver, stranger] = [open(), open(), open("b")];
  await clock.advance(1_000);
  sender.advance();
  const stamp = sender.current();
  for (const wrong of ["", "x", `9${stamp}`, `${stamp}0`, "9".repeat(400)]) {
    expect(receiver.accept(wrong)).toBe(false);
  }
  for (const other of [sender, stranger, open()]) expect(other.accept(stamp)).toBe(false);
  expect([receiver.accept(stamp), receiver.accept(stamp)]).toEqual([true, false]);

  // Although the clock has not passed the last stamp.
  receiver.advance();
  expect(sender.accept(receiver.current())).toBe(true);
});
