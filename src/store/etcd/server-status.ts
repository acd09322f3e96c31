import type { TlsFiles } from "../../base/security/tls-files.ts";
import type { Clock } from "../../base/time/clock.ts";
import type { StoreUsage } from "../upkeep.ts";
import type { Caller, EtcdCall } from "./caller.ts";
import type { Endpoint, EndpointPool } from "./endpoints.ts";
import type { ResolvedEtcdOptions } from "./etcd-options.ts";
import { hazardsOf } from "./hazards.ts";
import { type EtcdMetrics, readMetrics } from "./metrics.ts";
import {
  type AlarmType,
  decodeAlarmResponse,
  decodeMemberListResponse,
  decodeStatusResponse,
  encodeAlarmRequest,
  encodeMemberListRequest,
  encodeStatusRequest,
  type MemberListResponse,
  type StatusResponse,
} from "./proto/generated/etcd.ts";
import { QUOTA_METRIC, type Quota, QuotaReader } from "./quota.ts";
import { judgeError } from "./status.ts";
import { RpcError } from "./transport.ts";

/** How long to cache metrics: the response is large, and the Beat polls every few seconds. */
const METRICS_MS = 10_000;

/**
 * Reads the status of each etcd server.
 *
 * Some versions, such as 3.5.28 to 3.5.31, report their status only to users with the role `root`.
 * The fallback reads the public metrics, and takes the member and cluster ids from a `MemberList`
 * response. If that fails too, the original permission error is thrown.
 */
export class ServerStatusReader {
  readonly #caller: Caller;
  readonly #tls: TlsFiles | undefined;
  readonly #quotas: QuotaReader;
  readonly #clock: Clock;
  readonly #metrics = new Map<
    Endpoint,
    { readonly read: Promise<EtcdMetrics>; readonly until: number }
  >();

  constructor(pool: EndpointPool, caller: Caller, options: ServerStatusOptions) {
    this.#caller = caller;
    this.#clock = options.clock;
    this.#tls = options.tls;
    this.#quotas = new QuotaReader(pool, { ...options, given: options.quotaBytes });
  }

  /** The server's raw status. @throws RpcError, or StoreClosedError */
  async ask(endpoint: Endpoint): Promise<StatusResponse> {
    try {
      return await this.#caller.callAt(endpoint, {
        method: "Maintenance/Status",
        request: encodeStatusRequest({}),
        decode: decodeStatusResponse,
        purpose: "kv",
        repeatable: true,
      });
    } catch (error) {
      const fromMetrics =
        isDenied(error) && (await this.#fromMetrics(endpoint).catch(() => undefined));
      if (fromMetrics) return fromMetrics;
      throw error;
    }
  }

  /** Usage of the server; `undefined` without a known quota. @throws like {@link ask} */
  async usage(endpoint: Endpoint, fresh: boolean): Promise<StoreUsage | undefined> {
    if (fresh) this.#metrics.delete(endpoint);
    const status = await this.ask(endpoint);
    const { bytes } = await this.#quotas.of(endpoint, status);
    return bytes === undefined
      ? undefined
      : { usedBytes: status.dbSizeInUse, fileBytes: status.dbSize, quotaBytes: bytes };
  }

  /** The full status, for display. Never rejects. */
  async describe(endpoint: Endpoint): Promise<EtcdEndpointStatus> {
    try {
      const status = await this.ask(endpoint);
      return {
        endpoint: endpoint.name,
        member: status.header?.memberId,
        version: status.version,
        dbSizeBytes: status.dbSize,
        dbSizeInUseBytes: status.dbSizeInUse,
        quota: await this.#quotas.of(endpoint, status),
        leader: status.leader !== "0" && status.leader === status.header?.memberId,
        hasLeader: status.leader !== "0",
        learner: status.isLearner,
        revision: status.header?.revision ?? 0,
        raftTerm: status.raftTerm,
        raftIndex: status.raftIndex,
        raftAppliedIndex: status.raftAppliedIndex,
        // Alarms are unknown without a leader, and learners do not report them.
        alarms:
          status.leader === "0" || status.isLearner
            ? []
            : await this.#alarms(endpoint, status.header?.memberId),
        errors: status.errors,
        hazards: hazardsOf(status.version),
      };
    } catch (error) {
      return {
        endpoint: endpoint.name,
        error: error instanceof Error ? error.message : String(error),
        denied: isDenied(error),
      };
    }
  }

  /** Builds the equivalent of a status response from the server's public metrics. */
  async #fromMetrics(endpoint: Endpoint): Promise<StatusResponse> {
    const [{ version, number }, { header }] = await Promise.all([
      this.#metricsOf(endpoint),
      this.#caller.callAt(endpoint, memberListCall()),
    ]);
    const memberId = header?.memberId ?? "";
    // In a status, `leader` is the leader's id, or "0" if there is none. The metrics only say
    // whether there is one, so "another" stands in for its id.
    const otherLeader = number("etcd_server_has_leader") === 1 ? "another" : "0";
    const raftAppliedIndex = number("etcd_server_proposals_applied_total") ?? 0;
    return {
      header: {
        clusterId: header?.clusterId ?? "0",
        memberId,
        revision: number("etcd_debugging_mvcc_current_revision") ?? 0,
      },
      version,
      dbSize: number("etcd_mvcc_db_total_size_in_bytes") ?? 0,
      dbSizeInUse: number("etcd_mvcc_db_total_size_in_use_in_bytes") ?? 0,
      dbSizeQuota: number(QUOTA_METRIC) ?? 0,
      leader: number("etcd_server_is_leader") === 1 ? memberId : otherLeader,
      isLearner: number("etcd_server_is_learner") === 1,
      raftTerm: 0,
      raftIndex: raftAppliedIndex,
      raftAppliedIndex,
      errors: [],
    };
  }

  /** Cached for {@link METRICS_MS}. */
  #metricsOf(endpoint: Endpoint): Promise<EtcdMetrics> {
    const now = this.#clock.monotonic();
    const known = this.#metrics.get(endpoint);
    if (known && known.until > now) return known.read;
    const read = readMetrics(endpoint, this.#tls);
    this.#metrics.set(endpoint, { read, until: now + METRICS_MS });
    read.catch(() => this.#metrics.delete(endpoint));
    return read;
  }

  async #alarms(endpoint: Endpoint, memberId: string | undefined): Promise<AlarmType[]> {
    try {
      const { alarms } = await this.#caller.callAt(endpoint, {
        method: "Maintenance/Alarm",
        request: encodeAlarmRequest({}),
        decode: decodeAlarmResponse,
        purpose: "kv",
        repeatable: true,
      });
      return alarms.filter((each) => each.memberId === memberId).map(({ alarm }) => alarm);
    } catch (error) {
      if (isDenied(error)) return [];
      throw error;
    }
  }
}

/** Options of a {@link ServerStatusReader}. */
export type ServerStatusOptions = Pick<ResolvedEtcdOptions, "clock" | "tls" | "quotaBytes">;

/** The call that lists the members of the cluster. */
export function memberListCall(): EtcdCall<MemberListResponse> {
  const request = encodeMemberListRequest({});
  const decode = decodeMemberListResponse;
  return { method: "Cluster/MemberList", request, decode, purpose: "kv", repeatable: true };
}

/** Whether `error` is a permission error from etcd. */
export function isDenied(error: unknown): boolean {
  return error instanceof RpcError && judgeError(error).kind === "denied";
}

/** The status of one server, or why there is none. */
export type EtcdEndpointStatus =
  | {
      readonly endpoint: string;
      readonly error: string;
      /** True if the server is reachable but the user lacks permission. */
      readonly denied?: boolean;
    }
  | {
      readonly endpoint: string;
      readonly error?: undefined;
      readonly denied?: undefined;
      /** Its id in the cluster. */
      readonly member?: string | undefined;
      readonly version: string;
      readonly dbSizeBytes: number;
      /** Size that would remain after a defragmentation. */
      readonly dbSizeInUseBytes: number;
      readonly quota: Quota;
      /** Whether it is the leader. */
      readonly leader: boolean;
      /** Whether it knows a leader. */
      readonly hasLeader: boolean;
      readonly learner: boolean;
      readonly revision: number;
      readonly raftTerm: number;
      readonly raftIndex: number;
      readonly raftAppliedIndex: number;
      /** Alarms of this member; also empty if the user may not ask. */
      readonly alarms: readonly ("NONE" | "NOSPACE" | "CORRUPT")[];
      readonly errors: readonly string[];
      readonly hazards: readonly { readonly hazard: string; readonly advice: string }[];
    };
