import { systemClock } from "../../src/base/time/clock.ts";
import { put } from "../../src/store/part.ts";
import type { Revision, Store } from "../../src/store/store.ts";
import { StoreError } from "../../src/store/store-errors.ts";
import type { EtcdServer } from "../../test/support/etcd-server.ts";
import { damagedKey } from "../record-faults.ts";
import type { Recorder } from "../recorder.ts";
import { command, insist, tell } from "./operator.ts";
import type { Fault } from "./target.ts";

const FILLING = Buffer.alloc(1_000_000);
const FILLER = "filler/";

/**
 * Fills etcd until it accepts no more writes, then frees space as described in
 * `docs/operating/etcd.md`. `bare` is the cluster without any layer that would retry.
 */
export function quotaReached(
  members: readonly EtcdServer[],
  namespace: string,
  bare: Store,
): Fault {
  return {
    kind: "quota reached",
    begin: async ({ recorder }) => {
      let count = 0;
      try {
        for (;;) {
          const key = `${namespace}/${damagedKey(FILLER, count)}`;
          await bare.commit([{ guards: [], writes: [put(key, FILLING)] }]);
          count += 1;
        }
      } catch (error) {
        if (!(error instanceof StoreError)) throw error;
        const heal = () => makeSpace(members, `${namespace}/${FILLER}`, recorder);
        return { what: `${count} MB more, then ${error.code}`, heal };
      }
    },
  };
}

async function makeSpace(
  members: readonly EtcdServer[],
  prefix: string,
  recorder: Recorder,
): Promise<void> {
  const told = await command(members, "del", prefix, "--prefix", "-w", "json");
  const revision = Number(/"revision":(\d+)/.exec(told)?.[1]);
  await insist(async () => {
    // History that was not recorded yet must not be compacted.
    if (recorder.position < revision) throw new Error("The recorder lags behind.");
  });
  await command(members, "compact", "--physical", String(revision));
  await shrinkAll(members);
}

const EMPTIED_BYTES_MIN = 24_000_000;
const LOOKS_MAX = 20;
const LOOK_MS = 500;

/**
 * Frees space until no member is full, or so close to it that etask refuses new tasks. A member
 * that joined after the others had freed space receives the old data again, and then blocks the
 * whole cluster once more.
 */
export async function endAlarms(members: readonly EtcdServer[], recorded: Revision): Promise<void> {
  for (let looks = 0, calm = 0; calm < 2 && looks < LOOKS_MAX; looks += 1) {
    for (const member of members) await insist(() => member.ctl("get", FILLER));
    const alarms = await command(members, "alarm", "list");
    const isCalm = alarms.trim() === "" && !(await isEmptied(members));
    calm = isCalm ? calm + 1 : 0;
    if (calm === 0) {
      // The history of a run may fill a member by itself; it may already have been compacted.
      await tell(members, "compact", "--physical", String(recorded));
      await shrinkAll(members);
    }
    await systemClock.sleep(LOOK_MS);
  }
}

/** Whether a member's file is still as large as when it was full, although little of it is used. */
async function isEmptied(members: readonly EtcdServer[]): Promise<boolean> {
  const told = await tell(members, "endpoint", "status", "-w", "json");
  return told.some((status) => {
    const sizeOf = (name: string) => Number(new RegExp(`"${name}":(\\d+)`).exec(status)?.[1]);
    const size = sizeOf("dbSize");
    return size > EMPTIED_BYTES_MIN && sizeOf("dbSizeInUse") < size / 2;
  });
}

async function shrinkAll(members: readonly EtcdServer[]): Promise<void> {
  for (const member of members) await insist(() => shrink(member));
  await command(members, "alarm", "disarm");
}

/**
 * A member that lags behind would fill its file again afterwards; a read waits until it has caught
 * up.
 */
async function shrink(member: EtcdServer): Promise<void> {
  await member.ctl("get", FILLER);
  await member.ctl("defrag");
}
