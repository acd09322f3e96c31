/**
 * The query and the JSON response of the dashboard's `GET api/nodes`, which lists the nodes on
 * which agents run, grouped by a label. `Arrived<T>` is `T` after a round trip through JSON.
 */
import type { Arrived } from "../base/async/arrived.ts";
import type { NodeFailures, NodeView } from "../broker/nodes/list.ts";
import type { ShownMoment } from "./contract.ts";

/**
 * `down`: it is unreachable, or off for another reason than a reboot that is still on time.
 * `failing`: it accepts calls, and has the finding `failures-on-node`.
 */
export type NodeStatus = "down" | "failing" | "rebooting" | "drained" | "working" | "idle";

/** How many nodes have each status. */
export type NodeCounts = Readonly<Record<NodeStatus, number>>;

/** Selects and groups nodes. */
export interface NodeQuery {
  /** The label to group by, or `-` for none. Default: a label such as `rack`. */
  readonly by?: string | undefined;
  readonly status?: string | undefined;
  /** `name=value`; `name=` selects the nodes without that label. */
  readonly label?: string | undefined;
  /** A part of the node's name, or of one of its labels as `name=value`. */
  readonly text?: string | undefined;
  /** The `next` of the previous page. */
  readonly offset?: number | string | undefined;
}

/** A node with what it is doing. */
export interface NodeRow extends Arrived<NodeView> {
  readonly status: NodeStatus;
  /** Its labels as messages show them: `rack=a, role=storage`. */
  readonly labelsText?: string;
  /** The number of its calls. */
  readonly running: number;
  /** Set while it has the finding `failures-on-node`, whatever its status. */
  readonly failing?: NodeFailures | undefined;
  /** The task of its oldest call, if the user may see on which node that runs. */
  readonly task?: {
    readonly id: string;
    readonly name: string;
    readonly percent: number | undefined;
    readonly since: string;
  };
}

/** The selected nodes that have one value of a label. */
export interface NodeGroup {
  /** Empty for the nodes without the label. */
  readonly value: string;
  readonly counts: NodeCounts;
  /** By name. If there are too many, those that most need attention. */
  readonly rows: readonly NodeRow[];
  /** If `rows` leaves some out: a summary of each node, up to 2,000 in one answer. */
  readonly brief: readonly Pick<NodeRow, "name" | "status">[];
}

/** Nodes, grouped by a label. */
export interface NodeList extends ShownMoment {
  /** The number of all nodes, and the names of their labels, at most 50. */
  readonly total: number;
  readonly labels: readonly string[];
  readonly by: string;
  /** The statuses of all nodes that the query's `label` and `text` select. */
  readonly counts: NodeCounts;
  readonly groups: readonly NodeGroup[];
  /** The `offset` of further groups, or of further rows if there is only one group. */
  readonly next: number | undefined;
  /** False if too many tasks are running to check them all, so that an idle node may be working. */
  readonly complete: boolean;
}
