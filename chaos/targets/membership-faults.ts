import type { EtcdLine, EtcdServer } from "../../test/support/etcd-server.ts";
import { insist } from "./operator.ts";
import type { Fault } from "./target.ts";

/** A member is removed from its cluster and replaced by a new, empty one. */
export function memberReplaced(members: readonly EtcdServer[], joined: () => Promise<void>): Fault {
  return {
    kind: "member replaced",
    begin: async ({ chance }) => {
      const index = chance.below(members.length);
      const member = members[index] as EtcdServer;
      const other = members[(index + 1) % members.length] as EtcdServer;
      // Refused while the cluster is not sure of the other members.
      await insist(() => member.leave(other));
      const heal = async () => {
        await insist(() => member.join(other));
        await joined();
      };
      return { what: `member ${index}`, heal };
    },
  };
}

/**
 * Restarts the first member with the second of two release lines, and the others when the fault is
 * repaired.
 */
export function rollingUpgrade(
  members: readonly EtcdServer[],
  [before, next]: readonly [EtcdLine, EtcdLine],
): Fault {
  return {
    kind: before === next ? "etcd restarted in turn" : "etcd upgraded",
    begin: async () => {
      const [first, ...others] = members;
      const from = first?.version;
      await first?.restart(next);
      const heal = async () => {
        for (const member of others) await member.restart(next);
      };
      return { what: `${from} to ${first?.version}`, heal };
    },
  };
}
