import { expect, test } from "vitest";
import { OwnReads } from "./own-reads.ts";

test("a break closes the source", async () => {
  const flow = { isClosed: true } as ConstructorParameters<typeof OwnReads>[0];
  const seen: string[] = [];
  async function* source() {
    try {
      yield* ["first", "second"];
    } finally {
      seen.push("closed");
    }
  }
  for await (const item of new OwnReads(flow).follow(source())) {
    seen.push(item);
    break;
  }
  expect(seen).toEqual(["first", "closed"]);
});
