/**
 * An `rpcTask` can choose its agent by labels instead of by name. A {@link NodeSelector} has these
 * labels and the other conditions that a node must meet. This file tests nodes against a selector,
 * converts a selector to and from its stored form, and lists the selectors that tasks wait with.
 *
 * While no node can take them, tasks with the same selector wait in one *waitlist*, the keys
 * `call/{callee}/…`, where the callee is a digest of the selector.
 *
 * compat(data): a selector is stored as one set of labels, in which the other conditions have names
 * that begin with `@`. That gives it the same keys as in 0.4.0.
 */
import { afterKey } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import { callRange, LABEL_CALLS_RANGE, parseCallKey } from "../keys/call-keys.ts";
import { readOr } from "../read/task-reader.ts";
import { decodeCall } from "../records/decode.ts";

type Labels = Readonly<Record<string, string>>;

/** An agent with fewer free slots than this reserves them for the tasks that are first in order. */
export const CONTESTED_SLOTS = 32;

/** The conditions that a node must meet. */
export interface NodeSelector {
  readonly labels: Labels;
  /** The node's agent must offer this method. */
  readonly method?: string | undefined;
  /** Whether the agent must use TLS (true), or must not (false). */
  readonly tls?: boolean | undefined;
  /** Only this node qualifies, because it may still be running an earlier call of the task. */
  readonly only?: string | undefined;
  /** This node runs an earlier call of the task, and no node qualifies until that has ended. */
  readonly after?: string | undefined;
  /** These nodes do not qualify, because the task has failed on them. */
  readonly except?: readonly string[] | undefined;
  /** Whether a drained node qualifies too. */
  readonly whileDrained?: boolean | undefined;
}

/** What is known of a node. If `methods` or `tls` is unknown, the condition on it counts as met. */
export interface NodeFacts {
  readonly labels: Labels;
  readonly methods?: readonly string[] | undefined;
  readonly tls?: boolean;
}

/** Whether a node meets all conditions. The caller must check whether the node is drained. */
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

const PAGE_SIZE = 32;

/**
 * Lists the waitlists of all selectors. After the last waitlist in a page, it skips the rest of
 * that waitlist's tasks. So it needs at most one read per waitlist, plus one; `reads` says how
 * many.
 */
export async function readLabelWaitlists(
  store: Store,
): Promise<{ waitlists: LabelWaitlist[]; reads: number }> {
  const waitlists = new Map<string, LabelWaitlist>();
  let { start, end } = LABEL_CALLS_RANGE;
  for (let reads = 1; ; reads += 1) {
    const { entries, more } = await store.range({ start, end }, { limit: PAGE_SIZE });
    for (const entry of entries) {
      const { callee = "" } = parseCallKey(entry.key) ?? {};
      const labels = callee && !waitlists.has(callee) && readOr(entry, decodeCall)?.labels;
      if (labels) waitlists.set(callee, { callee, selector: decodeSelector(labels) });
      start = waitlists.has(callee) ? callRange(callee, true).end : afterKey(entry.key);
    }
    if (!more) return { waitlists: [...waitlists.values()], reads };
  }
}
