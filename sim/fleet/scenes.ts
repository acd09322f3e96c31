/** Situations that chance alone hardly creates, because they need a method that runs for long. */
import type { Fleet } from "./fleet.ts";
import type { MethodRun } from "./journal.ts";
import { takeProgram } from "./missing-program.ts";
import type { SimNode } from "./node.ts";
import type { Operator } from "./operator.ts";

/** Longer than a lease and the time after which a silent agent counts as gone. */
const CUT_OFF_MS = 45_000;

interface Scene {
  /** How long the method runs. It ignores its signal. */
  readonly ms: number;
  /** The name of its task. Default: `work`. */
  readonly kind?: string;
  /** What happens to the first node that runs it, or to its task. */
  befall(fleet: Fleet, node: SimNode, operator: Operator, id: string): void;
}

const SCENES = {
  "an agent stops": {
    ms: 15_000,
    befall: ({ scheduler }, node) => {
      void node.stop({ livesOn: true }).then(() => scheduler.after(200, () => node.start()));
    },
  },
  "an agent returns": {
    ms: 80_000,
    befall: ({ scheduler, wires }, { address, process }) => {
      wires.silence(address, CUT_OFF_MS);
      if (!process) return;
      process.mutedUntil = scheduler.now + CUT_OFF_MS;
      process.deafUntil = scheduler.now + CUT_OFF_MS;
    },
  },
  "the nodes lose a program": {
    ms: 5_000,
    befall: (fleet, _node, operator) => {
      takeProgram(fleet, fleet.nodes, 10_000);
      void operator.enqueueAnywhere("once");
    },
  },
  "a program outlasts its task": {
    ms: 12_000,
    kind: "once",
    befall: (_fleet, _node, operator, id) => void operator.cancelAndRetry(id),
  },
} satisfies Record<string, Scene>;

/** The name of a scene. */
export type SceneName = keyof typeof SCENES;

/** The names of all scenes. */
export const SCENE_NAMES = Object.keys(SCENES) as readonly SceneName[];

/** Enqueues a long task that any node may run, and plans what happens to its node. */
export function planScene(fleet: Fleet, operator: Operator, name: SceneName): void {
  const { scheduler, journal, network, nodes } = fleet;
  const { ms, kind, befall }: Scene = SCENES[name];
  const onBegin = (run: MethodRun) => {
    const node = nodes.find((each) => each.name === run.node);
    if (!node || run.job.ms !== ms) return;
    journal.events.off("begin", onBegin);
    scheduler.after(100, () => {
      scheduler.note(`incident: ${name} ${node.name}`);
      network.count(name);
      befall(fleet, node, operator, run.id);
    });
  };
  journal.events.on("begin", onBegin);
  scheduler.after(2_000, () => void operator.enqueueStubborn(ms, kind));
}
