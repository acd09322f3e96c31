/** The store on etcd. A URL such as `etcd://127.0.0.1:2379` opens it, too. */

export type { EtcdAddress, EtcdOptions, EtcdTlsOptions } from "./etcd-options.ts";
export type { EtcdStore } from "./etcd-store.ts";
export { openEtcdStore } from "./open.ts";
export type { Quota } from "./quota.ts";
export type { EtcdEndpointStatus } from "./server-status.ts";
