/**
 * Decodes the records that workers, agents and the Beat (the *members* of a deployment) store about
 * themselves. `member-records.ts` lists the fields of each record in a table, and `decoder` turns
 * such a table into a function that parses bytes and throws if a field is invalid.
 */
import { isDeclarations } from "./declarations.ts";
import {
  ACCEPTANCE,
  type AcceptanceRecord,
  AGENT,
  type AgentRecord,
  AWAY,
  type AwayRecord,
  DRAIN,
  type DrainRecord,
  FULL,
  type FullRecord,
  HEADROOM,
  KEY_WAITS,
  KNOWN_NODE,
  type LeaderRecord,
  LOST,
  type LostRecord,
  type MemberKinds,
  type NodeRecord,
  OBSTACLE,
  OUTCOME_COUNTS,
  RECLAIMED,
  RESTART,
  type ReclaimedRecord,
  type RestartRecord,
  UNREACHABLE,
  type UnreachableRecord,
  WORKER,
  type WorkerRecord,
} from "./member-records.ts";
import { COMMON, type Decoder, decoder, fitting, type Guards, isListOf } from "./record-members.ts";

const isOutcomeCounts = fitting(COMMON, OUTCOME_COUNTS);

/** The validator for each field type that those tables name. `fitting` checks a nested object. */
const GUARDS: Guards<MemberKinds> = {
  ...COMMON,
  scale: fitting(COMMON, { min: "number", max: "number" }),
  room: fitting(COMMON, HEADROOM),
  methodEnd: fitting(COMMON, { is: "text", failure: "failure?", code: "text?" }),
  declarations: isDeclarations,
  hanging: COMMON.number,
  keyWaits: fitting(COMMON, KEY_WAITS),
  times: (value) => isListOf(value, COMMON.number),
  awake: (value) => typeof value === "object" && Object.values(value ?? {}).every(COMMON.number),
  outcomes: (value) => isListOf(value, isOutcomeCounts),
  obstacle: fitting(COMMON, OBSTACLE),
};

/** Reads a worker's entry. */
export const decodeWorker: Decoder<WorkerRecord> = decoder(GUARDS, WORKER);

/** Reads a worker's busy flag, which lists the queues for which it has no free slot. */
export const decodeFull: Decoder<FullRecord> = decoder(COMMON, FULL);

/** Reads an agent's entry. */
export const decodeAgent: Decoder<AgentRecord> = decoder(GUARDS, AGENT);

/** Reads the leading Beat's entry. */
export const decodeLeader: Decoder<LeaderRecord> = decoder(COMMON, {});

/** Reads the record of an agent that is away. */
export const decodeAway: Decoder<AwayRecord> = decoder(COMMON, AWAY);

/** Reads the record of a worker that died while it ran tasks. */
export const decodeLost: Decoder<LostRecord> = decoder(COMMON, LOST);

/** Reads the record of a worker that has lost its lease, but still runs tasks. */
export const decodeReclaimed: Decoder<ReclaimedRecord> = decoder(COMMON, RECLAIMED);

/** Reads the outcome of a call that stopped its agent. */
export const decodeRestart: Decoder<RestartRecord> = decoder(COMMON, RESTART);

/** Reads the record of a call that an agent has accepted. */
export const decodeAcceptance: Decoder<AcceptanceRecord> = decoder(GUARDS, ACCEPTANCE);

/** Reads what is known of a node. */
export const decodeNode: Decoder<NodeRecord> = decoder(GUARDS, KNOWN_NODE);

/** Reads why a node is drained. */
export const decodeDrain: Decoder<DrainRecord> = decoder(COMMON, DRAIN);

/** Reads why a worker could not reach an agent. */
export const decodeUnreachable: Decoder<UnreachableRecord> = decoder(COMMON, UNREACHABLE);

/** Reads since when a worker's event loop is blocked. */
export const decodeBlocked: Decoder<{ readonly at: number }> = decoder(COMMON, { at: "number" });
