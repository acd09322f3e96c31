import { expect, test } from "vitest";
import { fieldsIn } from "../../../src/base/values/json.ts";
import { type AlertPost, defineTask, type Store } from "../../../src/index.ts";
import { put } from "../../../src/store/part.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { writtenKeys } from "../../support/troubled-store.ts";
import { createWorld } from "../../support/world.ts";

test("a poster that is replaced between its read and its write posts nothing", async () => {
  await using world = createWorld();
  const posts: string[] = [];
  const send = ({ text }: AlertPost) => void posts.push(text);
  let hasRival = true;
  let takeovers = 0;
  const decorate = (store: Store): Store => {
    const commit = store.commit.bind(store);
    store.commit = async (parts) => {
      const key = writtenKeys(parts).find((each) => each.endsWith("poster"));
      if (key && hasRival) {
        takeovers += 1;
        // The rival has seen the same findings, and then falls silent.
        const [write] = parts.flatMap(({ writes }) => writes);
        const { ledger } = fieldsIn(write?.op === "put" ? write.value : undefined);
        const record = encodeRecord({ by: "rival", at: world.clock.now(), ledger });
        await commit([{ guards: [], writes: [put(key, record)] }]);
      }
      return commit(parts);
    };
    return store;
  };
  const mail = defineTask({ name: "mail", run: () => {} });
  const app = await world.app([mail], { alerts: { send }, decorate });
  app.createBeat().start();
  await world.drive(mail.delay());
  await world.clock.advance("10m");
  expect(takeovers).toBeGreaterThan(3);
  expect(posts).toEqual([]);
  hasRival = false;
  await world.clock.advance("10m");
  expect(posts).toContainEqual(expect.stringContaining("no-worker"));
});
