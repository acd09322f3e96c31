/**
 * Which nodes may run a task that chooses by labels, and the waitlists in which such tasks wait.
 *
 * Tasks with the same selector share a waitlist under `call/`. compat(data): a selector is stored
 * as labels, whose further names begin with `@`, so that it has the keys that 0.4.0 has stored.
 */
import { afterKey } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import { callRange, LABEL_CALLS_RANGE, parseCallKey } from "../keys/call-keys.ts";
import { readOr } from "../read/task-reader.ts";
import { decodeCall } from "../records/decode.ts";

type Labels = Readonly<Record<string, string>>;

/** An agent keeps slots for earlier tasks only while it has fewer free slots than this. */
export const CONTESTED_SLOTS = 32;

/** The conditions that a node must meet. */
export interface NodeSelector {
  readonly labels: Labels;
  readonly method?: string | undefined;
  /** Whether it must use TLS, or must not. */
  readonly tls?: boolean | undefined;
  /** The node that may still run an earlier call of the task. */
  readonly only?: string | undefined;
  /** The node that runs an earlier call. No node will do until that has ended. */
  readonly after?: string | undefined;
  /** Nodes on which the task has failed. */
  readonly except?: readonly string[] | undefined;
  /** The node may be drained. */
  readonly whileDrained?: boolean | undefined;
}

/** What is known of a node. A fact that is unknown meets every condition. */
export interface NodeFacts {
  readonly labels: Labels;
  readonly methods?: readonly string[] | undefined;
  readonly tls?: boolean;
}

/** Whether a node meets all conditions, drained or not. */
export function selects(selector: NodeSelector, name: string, node: NodeFacts): boolean {
  const { labels, method, tls, only = name, except, after } = selector;
  return (
    after === undefined &&
    name === only &&
    !except?.includes(name) &&
    Object.entries(labels).every(([label, value]) => node.labels[label] === value) &&
    (method === undefined || (node.methods?.includes(method) ?? true)) &&
    (tls === undefined || (node.tls ?? tls) === tls)
  );
}

/** Labels as they are shown in messages. */
export function labelsText(labels: Labels): string {
  return Object.entries(labels)
    .map(([name, value]) => `${name}=${value}`)
    .join(", ");
}

/** A selector as it is stored. */
export function encodeSelector({ labels, ...rest }: NodeSelector): { readonly labels: Labels } {
  const given = Object.entries(rest).filter(([, value]) => value !== undefined);
  const more = given.map(([name, value]) => [`@${name}`, String(value)]);
  return { labels: { ...labels, ...Object.fromEntries(more) } };
}

/** Reads a stored selector. */
export function decodeSelector(stored: Labels): NodeSelector {
  const { "@method": method, "@tls": tls, "@only": only, "@except": except } = stored;
  return {
    labels: Object.fromEntries(Object.entries(stored).filter(([name]) => !name.startsWith("@"))),
    method,
    only,
    after: stored["@after"],
    except: except?.split(","),
    tls: tls === undefined ? undefined : tls === "true",
    whileDrained: stored["@whileDrained"] === "true",
  };
}

/** The waitlist of the tasks that wait with one selector. */
export interface LabelWaitlist {
  readonly callee: string;
  readonly selector: NodeSelector;
}

const PAGE = 32;

/** All waitlists, and the number of reads that it took: at most one for each, and one more. */
export async function readLabelWaitlists(
  store: Store,
): Promise<{ waitlists: LabelWaitlist[]; reads: number }> {
  const waitlists = new Map<string, LabelWaitlist>();
  let { start, end } = LABEL_CALLS_RANGE;
  for (let reads = 1; ; reads += 1) {
    const { entries, more } = await store.range({ start, end }, { limit: PAGE });
    for (const entry of entries) {
      const { callee = "" } = parseCallKey(entry.key) ?? {};
      const labels = callee && !waitlists.has(callee) && readOr(entry, decodeCall)?.labels;
      if (labels) waitlists.set(callee, { callee, selector: decodeSelector(labels) });
      start = waitlists.has(callee) ? callRange(callee, true).end : afterKey(entry.key);
    }
    if (!more) return { waitlists: [...waitlists.values()], reads };
  }
}
