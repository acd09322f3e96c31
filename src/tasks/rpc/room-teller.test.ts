import { expect, test } from "vitest";
import { createSeededRandom } from "../../testing/seeded-random.ts";
import { createVirtualClock } from "../../testing/virtual-clock.ts";
import { type Places, RoomTeller } from "./room-teller.ts";

test("room: a call that ends while the agent is saying that it is full is not missed", async () => {
  const clock = createVirtualClock();
  const places = { free: 1, callsMax: 1, room: { idle: true } as Places["room"] };
  const said: number[] = [];
  const say = async ({ free }: Pick<Places, "free">) => {
    await clock.sleep(10);
    said.push(free);
  };
  const [teller, stop] = [new RoomTeller(), new AbortController()];
  const world = { clock, random: createSeededRandom(1) };
  const running = teller.run({ places, say, waits: async () => undefined }, world, stop.signal);
  teller.freed();
  await clock.advance(1_000);

  places.free = 0;
  teller.tell();
  await clock.advance(5);
  places.free = 1;
  teller.freed();
  await clock.advance(1_000);
  expect(said).toEqual([0, 1]);
  stop.abort();
  await running;
});
