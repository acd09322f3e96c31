import type { EtcdServer } from "../../test/support/etcd-server.ts";
import type { Fault, FaultWorld } from "./target.ts";

/** Faults of a member's process. */
export function memberFaults(members: readonly EtcdServer[]): Fault[] {
  const pick = ({ chance }: FaultWorld) => {
    const index = chance.below(members.length);
    return { index, member: members[index] as EtcdServer };
  };
  return [
    {
      kind: "etcd killed",
      begin: async (world) => {
        const { index, member } = pick(world);
        await member.kill();
        return { what: `member ${index}`, heal: () => member.restart() };
      },
    },
    {
      kind: "etcd frozen",
      begin: async (world) => {
        const { index, member } = pick(world);
        member.pause();
        return { what: `member ${index}`, heal: async () => member.resume() };
      },
    },
  ];
}
