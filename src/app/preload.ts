import * as leader from "../beat/leader.ts";
import { LEADER } from "../beat/on-demand.ts";
import * as manualRetry from "../broker/retry/manual.ts";
import { MANUAL_RETRY } from "../broker/retry/on-demand.ts";
import { WHY } from "../broker/why/on-demand.ts";
import * as why from "../broker/why/why.ts";
import { DIAGNOSIS } from "../diagnosis/on-demand.ts";
import * as diagnosis from "../diagnosis/periodic.ts";
import { ORDERS } from "../task/query/on-demand.ts";
import * as orders from "../task/query/orders.ts";
import * as life from "../worker/life.ts";
import { LIFE, UNTIL_EMPTY } from "../worker/on-demand.ts";
import * as untilEmpty from "../worker/until-empty/until-empty.ts";
import { ALERT_ROUNDS } from "./alerts/on-demand.ts";
import * as alertRounds from "./alerts/rounds.ts";
import * as erasure from "./erase/erase.ts";
import { ERASURE } from "./erase/on-demand.ts";
import { REPLAY } from "./replay/on-demand.ts";
import * as replay from "./replay/replay.ts";

/**
 * Fills in modules that are normally loaded on first use. The test clock and the simulation
 * call this, because a dynamic import takes real time, for which their virtual time would not wait.
 */
export function preloadModules(): void {
  REPLAY.loaded = replay;
  ERASURE.loaded = erasure;
  ORDERS.loaded = orders;
  MANUAL_RETRY.loaded = manualRetry;
  WHY.loaded = why;
  LIFE.loaded = life;
  UNTIL_EMPTY.loaded = untilEmpty;
  LEADER.loaded = leader;
  DIAGNOSIS.loaded = diagnosis;
  ALERT_ROUNDS.loaded = alertRounds;
}
