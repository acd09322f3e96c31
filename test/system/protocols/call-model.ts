/**
 * The offers of a task with `atMostOnce` and labels to two nodes, checked state by state. Agents
 * and the worker use the real functions of `src/kinds/rpc/call-state.ts`.
 *
 * A node records its calls, or does not, or is a third party's without `notBegun`. Messages arrive
 * in order and at any time, and a stream may break. The worker moves the task to the other node
 * whenever it concludes that the first has not begun it.
 */
import * as real from "../../../src/kinds/rpc/call-state.ts";
import type { CallEvent } from "../../../src/kinds/rpc/protocol.ts";

/** Mistakes that the search must find. */
export const MISTAKES = [
  "an older agent's GONE counts as not begun",
  "a waiting call counts as not begun",
  "a broken stream counts as not begun",
  "a refused call can still begin",
  "the record ignores that the task has moved",
  "the move ignores the record",
] as const;

export type Mistake = (typeof MISTAKES)[number];

export const KINDS = ["records", "cannot record", "is foreign"] as const;

type Kind = (typeof KINDS)[number];

type Message = CallEvent | { event: "status"; code: string; notBegun: boolean };

interface Node {
  kind: Kind;
  /** `null` until the offer has arrived. */
  call: real.CallState | null;
  /** The revision of the task's state in the offer; 0: there is none. */
  offer: number;
  hasRecord: boolean;
  /** What is on its way to the worker, and whether the stream takes more. */
  sent: Message[];
  isOpen: boolean;
  hasRun: boolean;
}

interface World {
  nodes: Node[];
  /** The node that the worker is calling, and what it has heard. */
  at: number;
  heard: real.CallState;
  worker: "offers" | "listens" | "moves" | "done";
  revision: number;
  wrong?: string | undefined;
}

export function start(...kinds: Kind[]): World {
  const idle = { call: null, offer: 0, hasRecord: false, isOpen: true, hasRun: false };
  const nodes = kinds.map((kind) => ({ kind, ...idle, sent: [] }));
  return { nodes, at: 0, heard: "offered", worker: "offers", revision: 1 };
}

export function isDone({ worker }: World): boolean {
  return worker === "done";
}

type Step = [name: string, act: (world: World, node: Node) => void];

export function stepsFrom(world: World, mistake?: Mistake): [string, World][] {
  const all = world.nodes.flatMap((node, index) =>
    [
      ...agentSteps(world, node, mistake),
      ...(index === world.at ? workerSteps(world, node, mistake) : []),
    ].map((step) => [index, step] as const),
  );
  return all.map(([index, [name, act]]) => {
    const next = structuredClone(world);
    act(next, next.nodes[index] as Node);
    if (next.nodes.every(({ hasRun }) => hasRun)) next.wrong ??= "the method runs on both nodes";
    return [`${name} (node ${index})`, next];
  });
}

/** Changes the state at an agent as `ServedCall.change` does. Returns whether it has changed. */
function change(node: Node, what: real.CallChange): boolean {
  const before = node.call as real.CallState;
  node.call = real.nextState(before, what);
  const accepted = real.reportOf(node.call);
  // A foreign agent says nothing when a waiting call begins, and `accepted` at once for any other.
  const isSaid = node.kind !== "is foreign" || what !== "begin";
  if (node.call !== before && node.call !== "ended" && accepted && isSaid) {
    send(node, { event: "accepted", accepted });
  }
  return node.call !== before;
}

function send(node: Node, message: Message): void {
  if (node.isOpen) node.sent.push(message);
  if (message.event !== "accepted") node.isOpen = false;
}

function agentSteps({ revision }: World, node: Node, mistake?: Mistake): Step[] {
  const { call, kind, offer, hasRecord, hasRun } = node;
  if (offer === 0 || call === "ended") return [];
  if (call === null)
    return [["the offer arrives", (_, it) => Object.assign(it, { call: "offered" })]];
  const closes = (code: string): Step => [
    `the agent sends ${code}`,
    (_, it) => {
      change(it, "refuse");
      send(it, { event: "status", code, notBegun: it.call === "refused" && kind !== "is foreign" });
    },
  ];
  const admit = (_: World, it: Node) => {
    if (kind === "is foreign" && call === "offered") send(it, { event: "accepted", accepted: {} });
    change(it, "admit");
  };
  const begin = (_: World, it: Node) => {
    if (change(it, "begin") || mistake === "a refused call can still begin") it.hasRun = true;
  };
  const mayRecord = offer === revision || mistake === "the record ignores that the task has moved";
  const isAdmitted = call === "admitted" || call === "refused";
  const steps: (Step | false)[] = [
    call !== "refused" && closes("AGENT_GONE"),
    call !== "refused" && closes("AGENT_BUSY"),
    call === "offered" && ["it waits", (_, it) => void change(it, "wait")],
    (call === "offered" || call === "waiting") && ["it is admitted", admit],
    // A write that is under way lands even if the call is refused meanwhile.
    isAdmitted &&
      kind === "records" &&
      mayRecord && ["it is recorded", (_, it) => Object.assign(it, { hasRecord: true })],
    isAdmitted && (kind !== "records" || hasRecord) && ["it begins", begin],
    hasRun && ["it announces a reboot", (_, it) => void change(it, "announce")],
    hasRun && ["it returns", returns],
  ];
  return steps.filter((step) => step !== false);
}

function returns(_: World, node: Node): void {
  change(node, "end");
  send(node, { event: "result", result: { output: "" as never } });
}

function workerSteps({ worker, at }: World, node: Node, mistake?: Mistake): Step[] {
  if (worker === "done") return [];
  if (worker === "offers") {
    const offer = (world: World, it: Node) => {
      Object.assign(world, { worker: "listens", heard: "offered" });
      it.offer = world.revision;
    };
    return [["the worker offers", offer]];
  }
  if (worker === "moves") {
    const move = (world: World) => {
      const stays = at === 1 || (node.hasRecord && mistake !== "the move ignores the record");
      if (stays) world.worker = "done";
      else Object.assign(world, { worker: "offers", at: 1, revision: world.revision + 1 });
    };
    return [["the worker commits the move", move]];
  }
  const breaks = (world: World, it: Node) => {
    Object.assign(it, { isOpen: false, sent: [] });
    conclude(world, it, mistake === "a broken stream counts as not begun" ? "refuse" : "begin");
  };
  const steps: Step[] = [["fault: the stream breaks", breaks]];
  if (node.sent.length > 0)
    steps.push(["the worker reads", (world, it) => read(world, it, mistake)]);
  return steps;
}

function read(world: World, node: Node, mistake?: Mistake): void {
  const message = node.sent.shift() as Message;
  const { heard } = world;
  if (message.event !== "status") {
    world.heard = real.nextState(heard, real.changeOfEvent(message, heard));
    if (message.event === "result") world.worker = "done";
    return;
  }
  const isTrusted =
    (mistake === "a waiting call counts as not begun" && heard === "waiting") ||
    (mistake === "an older agent's GONE counts as not begun" &&
      message.code === "AGENT_GONE" &&
      !real.isBegun(heard));
  conclude(world, node, isTrusted ? "refuse" : real.changeOfStatus(message, heard));
}

/** The end of a stream: a recorded call may always try to move, because its record decides. */
function conclude(world: World, node: Node, what: real.CallChange): void {
  const mayMove = node.kind === "records" && !real.isBegun(world.heard);
  world.heard = real.nextState(world.heard, what);
  world.worker = mayMove || world.heard === "refused" ? "moves" : "done";
  // A current agent that has refused a call must not cost the task its one start.
  const isWasted = what !== "begin" && node.call === "refused" && node.kind !== "is foreign";
  if (isWasted && world.worker === "done") world.wrong = "a refusal counts as a start";
}
