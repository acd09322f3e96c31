import { within } from "../src/base/async/within.ts";
import { systemClock } from "../src/base/time/clock.ts";
import type { Actor } from "./actors/actor.ts";
import type { Fault, Target } from "./targets/target.ts";

/** Time in which an agent's lease expires and it registers again, if the fault succeeds. */
const TAKEN_MS_MAX = 8_000;

/** Makes others consider an agent dead; resolves to a function that ends this. */
type Lose = (agent: Actor) => Promise<() => void>;

/** Faults that only agents can have. */
export function agentFaults(agents: readonly Actor[], { cutOff }: Pick<Target, "cutOff">): Fault[] {
  const killed: Lose = async (agent) => {
    await agent.kill();
    return () => agent.start();
  };
  const frozen: Lose = async (agent) => {
    agent.freeze();
    return () => agent.thaw();
  };
  return [
    callersReset(agents),
    replaced("killed", agents, killed),
    replaced("frozen", agents, frozen),
    ...(cutOff ? [replaced("cut off", agents, async ({ name }) => cutOff(name))] : []),
  ];
}

function callersReset(agents: readonly Actor[]): Fault {
  return {
    kind: "callers reset",
    begin: async ({ chance }) => {
      const agent = chance.pick(agents);
      agent.resetCallers();
      return { what: agent.name, heal: async () => {} };
    },
  };
}

/**
 * Another process takes the name of an agent. The agent returns, notices, and waits for its name.
 */
function replaced(how: string, agents: readonly Actor[], lose: Lose): Fault {
  return {
    kind: `agent ${how}, then replaced`,
    begin: async ({ chance }) => {
      const lost = chance.pick(agents);
      const other = chance.pick(agents.filter((agent) => agent !== lost));
      const { role } = other;
      // Its own name is free now. It stops first, because a frozen process may block the store.
      await other.stop();
      const comeBack = await lose(lost);
      await recast(other, lost.role);
      await within(other.ready(), { ms: TAKEN_MS_MAX, clock: systemClock });
      comeBack();
      const heal = async () => {
        await recast(other, role);
        await Promise.all([lost.ready(), other.ready()]);
      };
      return { what: `${lost.name} by ${other.name}`, heal };
    },
  };
}

async function recast(actor: Actor, role: Actor["role"]): Promise<void> {
  await actor.stop();
  actor.role = role;
  actor.start();
}
