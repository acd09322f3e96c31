import type { App } from "../../../src/app/app.ts";
import { createGroupCommitStore } from "../../../src/store/group-commit-store.ts";
import { defineTask, type RegisteredTask } from "../../../src/task/define/task.ts";
import { noteEvents } from "../../support/events.ts";
import { createWorld, type World } from "../../support/world.ts";
import { type Counts, Meter, type MeterOptions } from "./meter.ts";

/** One way between a process and its store. */
const TRAVEL_MS = 0.5;
const HANDLER_MS = 5;

/** A process of a fleet: an app with a connection of its own, all of whose calls are counted. */
export interface Member {
  readonly app: App;
  readonly meter: Meter;
  readonly task: ReturnType<typeof defineJob>;
}

interface JoinOptions extends Pick<MeterOptions, "counts"> {
  /** Further task types of the member. */
  readonly tasks?: readonly RegisteredTask[];
}

/**
 * Processes on one store, in virtual time: a call to the store takes 1 ms, a handler 5 ms, and
 * computing nothing. So what is counted, and how long it takes, are the same on every machine.
 */
export interface Fleet extends AsyncDisposable {
  readonly world: World;
  join(options?: JoinOptions): Promise<Member>;
  /** Starts a worker on each of so many new members, and waits until all have found their place. */
  startWorkers(count: number, concurrency: number): Promise<readonly Member[]>;
  /** Waits until so many more tasks have ended than when it was last called. */
  ended(count: number): Promise<void>;
}

/** Creates a {@link Fleet} without members and without a Beat. */
export function createFleet(seed?: number): Fleet {
  // The check decodes each state, which would count as a cost of the task.
  const world = createWorld(seed, undefined, { checksStates: false });
  const finished = noteEvents("etask:task:finished");
  let seen = 0;
  const travel = () => world.clock.sleep(TRAVEL_MS);
  const join: Fleet["join"] = async ({ tasks = [], ...options } = {}) => {
    const task = defineJob(world);
    const meters: Meter[] = [];
    const app = await world.app([task, ...tasks], {
      beat: false,
      decorate: (store) => {
        const meter = new Meter(store, { ...options, travel });
        meters.push(meter);
        return createGroupCommitStore(meter, { clock: world.clock });
      },
    });
    return { app, meter: meters[0] as Meter, task };
  };
  return {
    world,
    join,
    startWorkers: async (count, concurrency) => {
      const members: Member[] = [];
      for (let index = 0; index < count; index += 1) {
        const member = await join();
        await world.drive(member.app.createWorker({ concurrency }).start());
        members.push(member);
      }
      await world.clock.advance(100);
      for (const { meter } of members) meter.take();
      return members;
    },
    ended: async (count) => {
      seen += count;
      await world.until(() => finished.seen.length >= seen);
    },
    [Symbol.asyncDispose]: async () => {
      finished[Symbol.dispose]();
      await world[Symbol.asyncDispose]();
    },
  };
}

/** What a number of members cost together, for each of so many tasks. */
export function costsOf(members: readonly Pick<Member, "meter">[], tasks: number): Counts {
  const all = members.map(({ meter }) => meter.take());
  const names = Object.keys(all[0] ?? {}) as (keyof Counts)[];
  const sum = (name: keyof Counts) => all.reduce((total, counts) => total + counts[name], 0);
  return Object.fromEntries(names.map((name) => [name, sum(name) / tasks])) as unknown as Counts;
}

/** The input of the fleet's tasks, of about 100 bytes. */
export interface Job {
  readonly payload: string;
}

/** So many inputs. */
export function inputs(count: number): readonly Job[] {
  return Array.from({ length: count }, () => ({ payload: "x".repeat(86) }));
}

function defineJob({ clock }: World) {
  return defineTask({
    name: "job",
    run: async (_job: Job) => {
      await clock.sleep(HANDLER_MS);
    },
  });
}
