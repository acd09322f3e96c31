import type { Direction, Flow } from "../network/link-proxy.ts";
import type { ClientLinks } from "../network/links.ts";
import type { Fault, FaultWorld } from "./target.ts";

const SLOW: Flow = { bytesPerSecond: 4_000 };
/** As between two sites: large answers take longer than small ones. */
const ORDINARY: Flow = { bytesPerSecond: 6_250_000 };

/** The links to the store, by the name of the process. */
type AllLinks = ReadonlyMap<string, ClientLinks>;

/** Faults between the processes and a store with this many members. */
export function clientFaults(all: AllLinks, members: number): Fault[] {
  return [
    held(all, "client cut off", ["out", "back"]),
    held(all, "client mute", ["out"]),
    held(all, "client deaf", ["back"]),
    held(all, "client throttled", ["out", "back"], SLOW),
    held(all, "client at 50 Mbit/s", ["out", "back"], ORDINARY),
    ...(members > 1 ? [severed(all, members)] : []),
    repliesDropped(all),
    atOnce(all, "connections reset", (links) => links.reset()),
    // Nothing repairs this: each client has to notice its dead connections.
    atOnce(all, "connections half-open", (links) => links.halve()),
    refused(all),
    everybodyCutOff(all),
  ];
}

function pick(all: AllLinks, { chance, actors }: FaultWorld) {
  const { name } = chance.pick(actors);
  const links = all.get(name);
  if (!links) throw new Error(`There is no link to ${name}.`);
  return { name, links };
}

function held(
  all: AllLinks,
  kind: string,
  directions: readonly Direction[],
  flow: Flow = "hold",
): Fault {
  return {
    kind,
    begin: async (world) => {
      const { name, links } = pick(all, world);
      setFlows(links, directions, flow);
      // Held bytes arrive after all, or are lost with their connections.
      const lost = flow === "hold" && world.chance.happens(0.5);
      const heal = async () => {
        if (lost) links.reset();
        setFlows(links, directions, "pass");
      };
      return { what: lost ? `${name}, then reset` : name, heal };
    },
  };
}

function severed(all: AllLinks, members: number): Fault {
  const sever = (links: ClientLinks, member: number | undefined) => {
    links.severed = member;
    links.apply();
  };
  return {
    kind: "client cut off from a member",
    begin: async (world) => {
      const { name, links } = pick(all, world);
      const member = world.chance.below(members);
      sever(links, member);
      return { what: `${name} from ${member}`, heal: async () => sever(links, undefined) };
    },
  };
}

function repliesDropped(all: AllLinks): Fault {
  return {
    kind: "replies dropped",
    begin: async (world) => {
      const { name, links } = pick(all, world);
      setFlows(links, ["back"], "hold");
      await new Promise((resolve) => setTimeout(resolve, world.chance.between(5, 60)));
      const count = links.reset();
      setFlows(links, ["back"], "pass");
      return { what: `${name}, ${count} connections`, heal: async () => {} };
    },
  };
}

/** A momentary fault of all connections of a process. */
function atOnce(all: AllLinks, kind: string, act: (links: ClientLinks) => number): Fault {
  return {
    kind,
    begin: async (world) => {
      const { name, links } = pick(all, world);
      return { what: `${name}, ${act(links)} of them`, heal: async () => {} };
    },
  };
}

function refused(all: AllLinks): Fault {
  return {
    kind: "connections refused",
    begin: async (world) => {
      const { name, links } = pick(all, world);
      links.refused = true;
      links.reset();
      const heal = async () => {
        links.refused = false;
      };
      return { what: name, heal };
    },
  };
}

function everybodyCutOff(all: AllLinks): Fault {
  const setAll = (flow: Flow) => {
    for (const links of all.values()) setFlows(links, ["out", "back"], flow);
  };
  return {
    kind: "everybody cut off",
    begin: async () => {
      setAll("hold");
      return { what: "", heal: async () => setAll("pass") };
    },
  };
}

function setFlows(links: ClientLinks, directions: readonly Direction[], flow: Flow): void {
  for (const direction of directions) links.flows[direction] = flow;
  links.apply();
}
