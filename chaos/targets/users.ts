/** Users and passwords of a cluster, as recommended in `docs/operating/etcd.md`. */
import type { EtcdServer } from "../../test/support/etcd-server.ts";
import { command } from "./operator.ts";
import type { Fault } from "./target.ts";

/** The credentials in a store URL, if the cluster has users. */
export const USER = "etask:s3cret@";

/** Creates a user who may only read and write one namespace. */
export async function makeUser([first]: readonly EtcdServer[], namespace: string): Promise<void> {
  await first?.ctl("role", "add", "etask");
  const grant = ["grant-permission", "etask", "--prefix=true", "readwrite", `${namespace}/`];
  await first?.ctl("role", ...grant);
  await first?.ctl("user", "add", USER.slice(0, -1));
  await first?.ctl("user", "grant-role", "etask", "etask");
}

/** Turns authentication off and on again, so that all tokens become invalid. */
export function tokensLost(members: readonly EtcdServer[]): Fault {
  return {
    kind: "tokens lost",
    begin: async () => {
      await command(members, "auth", "disable");
      const heal = async () => {
        await command(members, "auth", "enable");
      };
      return { what: "all of them", heal };
    },
  };
}
