/** Commands to a cluster of which some members may be away. */
import { systemClock } from "../../src/base/time/clock.ts";
import type { EtcdServer } from "../../test/support/etcd-server.ts";

const FLAGS = ["--command-timeout=2s", "--dial-timeout=1s"];
/**
 * On a busy machine, checking a password may take seconds when all clients have to log in again.
 * etcdctl logs in while it dials.
 */
const TIMEOUT_FLAGS = ["--command-timeout=10s", "--dial-timeout=10s"];
const TIMEOUT_MS_MAX = 60_000;
const PAUSE_MS = 200;

/**
 * Sends a command to every member and returns their output, which is empty for members that refuse
 * or are away.
 */
export async function tell(members: readonly EtcdServer[], ...args: string[]): Promise<string[]> {
  const said = await Promise.allSettled(members.map((member) => member.ctl(...FLAGS, ...args)));
  return said.flatMap((each) => (each.status === "fulfilled" ? [each.value] : []));
}

/** Repeats an act until it succeeds. @throws its last error if it never does. */
export async function insist<T>(act: () => Promise<T>): Promise<T> {
  const until = systemClock.monotonic() + TIMEOUT_MS_MAX;
  for (;;) {
    try {
      return await act();
    } catch (error) {
      if (systemClock.monotonic() > until) throw error;
      await systemClock.sleep(PAUSE_MS);
    }
  }
}

/** Sends a command to one member after the other until one accepts it; returns the output. */
export function command(members: readonly EtcdServer[], ...args: string[]): Promise<string> {
  const tellOne = (member: EtcdServer) => member.ctl(...TIMEOUT_FLAGS, ...args);
  return insist(() => Promise.any(members.map(tellOne)));
}
