/**
 * Rule 15 as a model. Senders, an operator and deploys act on a loop of approvals at random,
 * without waiting for each other. Whatever the order, what the senders are told must be true.
 */
import { expect, test } from "vitest";
import { again, isEtaskError } from "../../../src/index.ts";
import { openDesk, outcomeOf } from "./desk.ts";

const TOLD = [
  "SIGNAL_REFUSED",
  "accepted",
  "completed",
  "ended",
  "lost-race",
  "timed-out",
  "unknown",
];

/** An operator acts without looking, so the task may be in the wrong state. */
function refused(error: unknown): void {
  if (!isEtaskError(error)) throw error;
}

async function play(seed: number) {
  /** The values that the handler has seen, in any replay, by token. */
  const seen = new Map<string, Set<number | undefined>>();
  await using desk = await openDesk(
    async (ask, ctx, round) => {
      const callback = await ask();
      const decided = async () => {
        const value = await callback.result();
        seen.set(callback.token, (seen.get(callback.token) ?? new Set()).add(value?.n));
      };
      await ctx.race({ decided, other: () => ctx.sleep("other", round % 2 ? "4m" : "1h") });
      await ctx.sleep("rest", "5m");
      return again(round + 1);
    },
    { seed, awake: seed % 2 ? 0 : 5_000 },
  );
  const { random, tokens, task, app, sender } = desk;
  const pick = <T>(all: readonly T[]) => all[Math.floor(random.next() * all.length)] as T;
  const calls: Promise<{ token: string; n: number | string; told: string }>[] = [];
  const send = (token: string, n: number | string) => {
    const call = outcomeOf(sender.callbacks.complete(token, { n }, { timeout: "1d" }));
    calls.push(call.then((told) => ({ token, n, told })));
  };
  let { worker } = desk;
  const deploy = async () => {
    await desk.drive(worker.stop());
    worker = app.createWorker();
    await desk.drive(worker.start());
  };
  const acts = [
    () => send(tokens.at(-1) as string, calls.length),
    () => send(tokens.at(-1) as string, "invalid"),
    () => send(pick(tokens), calls.length),
    () => desk.clock.advance(pick([1, 250_000, 610_000])),
    () => desk.clock.advance(pick([1, 250_000])),
    () => pick([deploy, deploy, () => desk.drive(worker.stop())])(),
    () => (random.next() < 0.4 ? desk.drive(task.cancel()) : undefined),
    () => desk.drive(task.retry(pick([{}, {}, { from: "approve" }])).catch(refused)),
  ];
  for (let count = 0; count < 40; count += 1) await pick(acts)();
  await deploy();
  return { seen, calls: await desk.drive(Promise.all(calls)) };
}

test("a callback's result is the value of its one accepted call", async () => {
  const told = new Set<string>();
  for (let seed = 1; seed <= 25; seed += 1) {
    const { seen, calls } = await play(seed);
    for (const token of new Set([...seen.keys(), ...calls.map((call) => call.token)])) {
      const own = calls.filter((call) => call.token === token);
      const [first, second] = own.filter((call) => call.told === "accepted");
      const context = `seed ${seed}: ${JSON.stringify(own)}`;
      expect(second, context).toBeUndefined();
      for (const value of seen.get(token) ?? []) expect(value, context).toBe(first?.n);
      for (const call of own) {
        told.add(call.told);
        expect(call.told, context).not.toBe(call.n === "invalid" ? "accepted" : "SIGNAL_REFUSED");
        if (call.told === "completed") expect(first, context).toBeDefined();
      }
    }
  }
  expect([...told].sort()).toEqual(TOLD);
});
