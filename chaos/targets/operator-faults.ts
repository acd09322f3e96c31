import type { EtcdServer } from "../../test/support/etcd-server.ts";
import { tell } from "./operator.ts";
import type { Fault } from "./target.ts";

/** Compactions keep at most this many revisions, so that some watches must list again. */
const KEPT_REVISIONS_MAX = 60;

/** Actions of operators that nobody should notice. */
export function operatorFaults(members: readonly EtcdServer[]): Fault[] {
  const compaction = compacted(async (revision) => {
    const [done] = await tell(members, "compact", String(revision));
    return Boolean(done);
  });
  return members.length === 1 ? [compaction] : [compaction, leaderMoved(members)];
}

/** A compaction close behind the watches. `compact` says whether the store has made it. */
export function compacted(compact: (revision: number) => Promise<boolean>): Fault {
  return {
    kind: "compacted",
    begin: async ({ recorder, chance }) => {
      const revision = recorder.position - chance.below(KEPT_REVISIONS_MAX);
      const heal = async () => {};
      if (revision < 1) return { what: "nothing yet", heal };
      return { what: (await compact(revision)) ? `to ${revision}` : "refused", heal };
    },
  };
}

function leaderMoved(members: readonly EtcdServer[]): Fault {
  return {
    kind: "leader moved",
    begin: async ({ chance }) => {
      const heal = async () => {};
      const [listed = ""] = await tell(members, "member", "list", "-w", "simple");
      const ids = listed
        .split("\n")
        .flatMap((row) => /^[0-9a-f]+(?=,)/.exec(row.trim())?.[0] ?? []);
      if (ids.length === 0) return { what: "nobody answers", heal };
      const target = chance.pick(ids);
      // Only the leader accepts this command, so all members are asked.
      const [moved] = await tell(members, "move-leader", target);
      return { what: moved ? `to ${target}` : "refused", heal };
    },
  };
}
