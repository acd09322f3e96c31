import { firstFew } from "../../base/text/first-few.ts";
import type { AgentDirectory } from "./agent-directory.ts";
import type { CallOptions } from "./agent-link.ts";
import type { KnownAgent } from "./known-agent.ts";
import { PROTOCOL } from "./protocol.ts";
import { AgentMethodUnknownError, AgentProtocolError } from "./rpc-errors.ts";

/**
 * Chooses the live agent to call; `undefined` if there is none. Of several, it is the one with the
 * fewest calls from here, and among those a random one. An agent with a broken connection or
 * without room is only chosen if there is no other, because it may still have the call of an
 * earlier attempt. The call counts from now on, so that concurrent choices see it: call the agent's
 * `end` when it is over.
 *
 * @throws AgentMethodUnknownError, AgentProtocolError when there are agents, but none that can.
 * @throws what {@link AgentDirectory.listed} throws.
 */
export async function chooseAgent(options: CallOptions): Promise<KnownAgent | undefined> {
  const { directory, choice, method, context } = options;
  if (!directory.known) await directory.listed(context.signal);
  const open = directory.find(choice).filter((agent) => agent.open);
  return open.length === 0 ? undefined : reserve(able(open, method), directory, context.idle);
}

function able(agents: readonly KnownAgent[], method: string): readonly KnownAgent[] {
  const speaking = agents.filter(({ record }) => record.protocol === PROTOCOL);
  const [first] = agents;
  if (speaking.length === 0) {
    throw new AgentProtocolError(
      `The ${first?.text} uses protocol version ${first?.record.protocol}, but this worker uses ` +
        `version ${PROTOCOL}.`,
    );
  }
  const knowing = speaking.filter(({ record }) => record.methods.includes(method));
  if (knowing.length > 0) return knowing;
  const methods = firstFew(first?.record.methods ?? []);
  throw new AgentMethodUnknownError(
    `The ${first?.text} has no method ${method}; it has ${methods}.`,
  );
}

function reserve(
  agents: readonly KnownAgent[],
  { runtime }: AgentDirectory,
  idle: boolean | undefined,
): KnownAgent {
  const trusted = agents.filter((each) => each.isReady(idle));
  const eligible = trusted.length > 0 ? trusted : agents;
  const least = Math.min(...eligible.map(({ calls }) => calls));
  const candidates = eligible.filter(({ calls }) => calls === least);
  const agent = candidates[Math.floor(runtime.random.next() * candidates.length)] as KnownAgent;
  agent.calls += 1;
  return agent;
}
