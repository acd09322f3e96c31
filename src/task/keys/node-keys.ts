/**
 * Builds the keys about nodes. A node is the machine on which an agent runs, and has the agent's
 * name. Unlike the agent's registration, these keys remain when the agent stops or restarts.
 */
import { type KeyRange, prefixRange } from "../../store/range.ts";
import { PREFIX } from "./families.ts";

/** `node/{name}`: an agent of this name has registered. */
export function nodeKey(name: string): string {
  return `${PREFIX.node}${name}`;
}

/** All nodes that are known. */
export const NODES_RANGE: KeyRange = prefixRange(nodeKey(""));

/** `drain/{name}`: the node gets no new calls. */
export function drainKey(name: string): string {
  return `${PREFIX.drain}${name}`;
}

/** All nodes that are drained. */
export const DRAINS_RANGE: KeyRange = prefixRange(drainKey(""));

/** `unreachable/{name}`: the agent is registered, but a worker could not reach it. */
export function unreachableKey(name: string): string {
  return `${PREFIX.unreachable}${name}`;
}

/** All agents that are unreachable. */
export const UNREACHABLE_RANGE: KeyRange = prefixRange(unreachableKey(""));

/**
 * `forgotten/{name}`: an operator has removed the node and its tasks, with `etask agents forget`. A
 * worker cancels any task that is older than this key and turns out to be for that node.
 */
export function forgottenNodeKey(name: string): string {
  return `${PREFIX.forgotten}${name}`;
}

/** All nodes that were forgotten with their tasks. */
export const FORGOTTEN_NODES_RANGE: KeyRange = prefixRange(forgottenNodeKey(""));
