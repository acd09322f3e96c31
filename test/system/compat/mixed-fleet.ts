/**
 * Apps of an older release and of this one on one store. They share a virtual clock, so that a
 * test decides what happens between two commits. They run the workflows of the chaos tests, and
 * are judged by the same checks.
 */
import { defineReruns, type KeyUse, RERUN_QUEUE } from "../../../chaos/actors/reruns/workflows.ts";
import { chaosFindingText } from "../../../chaos/oracle/finding.ts";
import { checkKeys } from "../../../chaos/oracle/key-check.ts";
import { RerunCheck } from "../../../chaos/oracle/rerun-check.ts";
import * as current from "../../../src/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { createWorld } from "../../support/world.ts";
import { loadRelease, type Version } from "./load-release.ts";

/** `old` is the release that the fleet was opened with. */
export type Release = "old" | "new";
/** A process that runs until it is stopped. */
export type Member = `${Release} ${"worker" | "Beat"}`;

/** Creates a fleet without members, and with a caller of each release. */
export async function openFleet(older: Version) {
  const old = await loadRelease(older);
  const world = createWorld();
  const { clock, random, storage, drive } = world;
  const keys: KeyUse[] = [];
  const open = async (release: Release) => {
    const etask = release === "old" ? old : current;
    const reruns = defineReruns({
      ...{ etask, release, process: release, clock },
      effects: { write: (line) => void (line.kind === "key" && keys.push(line.use)) },
    });
    const options = { clock, random, tasks: reruns.tasks, beat: false, logger: false } as const;
    return { ...reruns, app: await drive(etask.createApp({ store: storage.open(), ...options })) };
  };
  const callers = { old: await open("old"), new: await open("new") };
  const members = new Map<Member, current.App>();
  /** Stops the members that are not listed, and then starts the missing ones, in this order. */
  const become = async (wanted: readonly Member[]) => {
    for (const [member, app] of members) {
      if (wanted.includes(member)) continue;
      members.delete(member);
      await drive(app.close());
    }
    for (const member of wanted.filter((each) => !members.has(each))) {
      const { app } = await open(member.startsWith("old") ? "old" : "new");
      members.set(member, app);
      if (member.endsWith("Beat")) app.createBeat().start();
      else await drive(app.createWorker({ queues: [RERUN_QUEUE], awake: 0, drain: 0 }).start());
      await clock.settle();
    }
  };
  const judge = () => {
    const { findings, attempts, ways } = new RerunCheck(storage.log);
    const { findings: ofKeys, shared } = checkKeys(keys, attempts);
    return { findings: [...findings, ...ofKeys].map(chaosFindingText), ways, shared };
  };
  return {
    ...{ world, callers, become, judge },
    keysUnder: (prefix: string) =>
      storage.range(prefixRange(prefix), {}).entries.map(({ key }) => key),
    [Symbol.asyncDispose]: async () => {
      await become([]);
      await drive(Promise.all([callers.old.app.close(), callers.new.app.close()]));
    },
  };
}

/** What {@link openFleet} returns. */
export type Fleet = Awaited<ReturnType<typeof openFleet>>;
