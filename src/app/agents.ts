/**
 * `app.agents`: lists and administers agents and their nodes. A node is a machine, and its agent is
 * the program on it that runs the methods that `rpcTask` calls. The methods here delegate to
 * `broker/nodes/` and `kinds/rpc/`.
 */

import { throwReplaced } from "../base/package-folder.ts";
import type { Clock } from "../base/time/clock.ts";
import { requireNoOptions } from "../base/values/options.ts";
import { type NodeDetails, readNodeDetails } from "../broker/nodes/details.ts";
import { type DrainNodeOptions, drainNode, resumeNode } from "../broker/nodes/drain.ts";
import { readFailingNodes } from "../broker/nodes/faults.ts";
import {
  type ForgetNodeOptions,
  type ForgetNodeReport,
  forgetNode,
} from "../broker/nodes/forget.ts";
import { type ListNodesOptions, listNodes, type NodeView } from "../broker/nodes/list.ts";
import type { AgentView, ListAgentsOptions } from "../kinds/rpc/list-agents.ts";
import type { Store } from "../store/store.ts";
import { currentRevision } from "../task/read/current-revision.ts";
import type { Page } from "../task/read/page.ts";

/** The agents of a store, which run the methods that `rpcTask` calls, and their nodes. */
export class Agents {
  readonly #store: Store;
  readonly #clock: Clock;

  constructor(store: Store, clock: Clock) {
    this.#store = store;
    this.#clock = clock;
  }

  /** All live agents by name, on one page; each is asked for its number of running calls. */
  async list(options?: ListAgentsOptions): Promise<Page<AgentView>> {
    const revision = await currentRevision(this.#store);
    // Loaded on demand, so that an app that lists no agents does not load gRPC.
    const { listAgents } = await import("../kinds/rpc/list-agents.ts").catch(throwReplaced);
    return { items: await listAgents(this.#store, options), cursor: undefined, revision };
  }

  /** All nodes by name, on one page, including those that are off. No agent is asked. */
  async nodes(options?: ListNodesOptions): Promise<Page<NodeView>> {
    const revision = await currentRevision(this.#store);
    return { items: await listNodes(this.#store, options), cursor: undefined, revision };
  }

  /**
   * One node with its calls, waiting tasks and permits. Its agent is not asked.
   *
   * @throws InvalidOptionsError (`INVALID_OPTIONS`) for an unknown node.
   */
  async get(name: string, ...extra: []): Promise<NodeDetails> {
    requireNoOptions("get", extra);
    const node = await readNodeDetails(this.#store, name);
    // Set if the node has the finding `failures-on-node`.
    const failing = (await readFailingNodes(this.#store)).get(name);
    return { ...node, ...(failing && { failing }) };
  }

  /**
   * Lets a node finish its calls and gives it no new ones until {@link resume}, also after a
   * reboot. Its tasks wait, unless they have `whileDrained`. Returns false if it was drained
   * already.
   *
   * @throws InvalidOptionsError (`INVALID_OPTIONS`) for an unknown node, or an agent that is too
   *   old.
   * @throws WaitTimeoutError (`WAIT_TIMEOUT`) if it still has calls after `wait`.
   */
  drain(name: string, options?: DrainNodeOptions): Promise<boolean> {
    return drainNode(this.#store, this.#clock, name, options);
  }

  /**
   * Lets a drained node get calls again. Returns false if it was not drained.
   *
   * @throws InvalidOptionsError (`INVALID_OPTIONS`) for an unknown node.
   */
  async resume(name: string, ...extra: []): Promise<boolean> {
    requireNoOptions("resume", extra);
    return resumeNode(this.#store, name);
  }

  /**
   * Removes a node that is off for good from {@link nodes}, and cancels its unfinished tasks.
   *
   * @throws InvalidOptionsError (`INVALID_OPTIONS`) for an unknown node, or one with a live agent.
   */
  forget(name: string, options?: ForgetNodeOptions): Promise<ForgetNodeReport> {
    return forgetNode(this.#store, this.#clock, name, options);
  }
}
