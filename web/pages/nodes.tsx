import { useRef } from "preact/hooks";
import type { NodeGroup, NodeList, NodeRow, NodeStatus } from "../../src/client/index.ts";
import { actOrSay } from "../acting-in-forms.ts";
import { useAnswer } from "../answers.ts";
import { Answer, Bar, Command, Heading } from "../parts/basics.tsx";
import { confirmWith, REASON } from "../parts/confirm.tsx";
import { Field } from "../parts/filters.tsx";
import { Clock, minuteText, Since } from "../parts/time.tsx";
import { linkHere, linkTo, may, past, route, setQuery } from "../state.ts";

/** The classes for the icon and colour of each status. */
const LOOKS: Readonly<Record<NodeStatus, string>> = {
  working: "state running",
  rebooting: "state scheduled rebooting",
  drained: "state drained paused",
  failing: "state failed failing",
  down: "state failed",
  idle: "state pending",
};
const STATUSES = Object.keys(LOOKS) as NodeStatus[];

/** All nodes by a label, with what each is doing. */
export function NodesPage() {
  const { by, status, label, text, cursor: offset } = Object.fromEntries(route.value.query);
  const nodes = useAnswer("nodes", { by, status, label, text, offset });
  // The filters stay in place while the answer for a new one is on its way.
  const last = useRef(nodes.answer);
  last.current = nodes.answer ?? last.current;
  return (
    <>
      <Heading>Nodes</Heading>
      {last.current && last.current.total > 0 && <Filters of={last.current} />}
      <Answer
        of={nodes}
        isEmpty={({ total }) => total === 0}
        empty={
          <>
            No nodes yet. A node appears when its agent starts:{" "}
            <Command text="etask agent --help" />
          </>
        }
      >
        {(list) => <Groups of={list} />}
      </Answer>
    </>
  );
}

function sumOf(counts: NodeList["counts"]): number {
  return STATUSES.reduce((sum, status) => sum + counts[status], 0);
}

function Filters({ of: { counts, labels, by } }: { readonly of: NodeList }) {
  const { status, label } = Object.fromEntries(route.value.query);
  return (
    <>
      <nav class="tabs" aria-label="Status">
        {[undefined, ...STATUSES].map((each) => (
          <a
            key={each}
            href={linkHere({ status: each, cursor: undefined })}
            aria-current={each === status ? "page" : undefined}
          >
            <span class={each ? `${LOOKS[each]} ${counts[each] ? "" : "none"}` : "state all"}>
              {(each ? counts[each] : sumOf(counts)).toLocaleString("en")} {each ?? "in all"}
            </span>
          </a>
        ))}
      </nav>
      <form class="filters" onSubmit={(event) => event.preventDefault()}>
        <Field name="text" label="Name or label" />
        <label>
          Group by
          <select
            value={by}
            onChange={({ currentTarget }) => setQuery({ by: currentTarget.value, cursor: "" })}
          >
            {[...new Set([...labels, by, "-"])].map((name) => (
              <option key={name} value={name}>
                {name === "-" ? "nothing" : name}
              </option>
            ))}
          </select>
        </label>
        {label && (
          <span class="only">
            Only <code>{label}</code> <a href={linkHere({ label: "", cursor: "" })}>Show all</a>
          </span>
        )}
      </form>
    </>
  );
}

function Groups({ of: { groups, by, next, complete } }: { readonly of: NodeList }) {
  return (
    <>
      {!complete && (
        <p class="note warn">
          Too many tasks are running to check them all. A node that is shown as idle may be working.
        </p>
      )}
      {groups.length === 0 && (
        <p class="note">
          No node matches. <a href={linkTo("nodes", undefined, { by })}>Clear the filters</a>
        </p>
      )}
      <div class="node-groups">
        {groups.map((group) => (
          <Group key={group.value} of={group} by={by} isAlone={groups.length === 1} />
        ))}
      </div>
      <p class="more">
        {route.value.query.has("cursor") && <a href={linkHere({ cursor: "" })}>First page</a>}
        {next && <a href={linkHere({ cursor: String(next) })}>Next page</a>}
      </p>
    </>
  );
}

function Group(props: { readonly of: NodeGroup; readonly by: string; readonly isAlone: boolean }) {
  const { of, by, isAlone } = props;
  const { value, counts, rows, brief } = of;
  const title = by === "-" ? "All nodes" : value ? `${by} ${value}` : `No ${by}`;
  const all = sumOf(counts);
  return (
    <section>
      <header>
        <h2>{title}</h2>
        {!isAlone && rows.length < all && (
          <a href={linkHere({ label: `${by}=${value}`, cursor: "" })}>
            List all {all.toLocaleString("en")}
            <span class="hidden"> of {title}</span>
          </a>
        )}
        <p>
          {STATUSES.filter((status) => counts[status] > 0).map((status) => (
            <span key={status} class={LOOKS[status]}>
              {counts[status].toLocaleString("en")} {status}{" "}
            </span>
          ))}
        </p>
      </header>
      {brief.length > 0 && <Brief of={brief} />}
      {rows.length > 0 && (
        <ul>
          {rows.map((row) => (
            <Node key={row.name} of={row} />
          ))}
        </ul>
      )}
    </section>
  );
}

/** An icon for each node. Keyboards and screen readers have the counts and the list instead. */
function Brief({ of }: { readonly of: NodeGroup["brief"] }) {
  return (
    <div class="brief" aria-hidden="true">
      {of.map(({ name, status }) => (
        <a
          key={name}
          class={LOOKS[status]}
          title={`${name}: ${status}`}
          href={may("payloads") ? linkTo("node", name) : linkHere({ text: name, cursor: "" })}
          tabIndex={-1}
        >
          <span class="hidden">{name}</span>
        </a>
      ))}
    </div>
  );
}

function Node({ of: node }: { readonly of: NodeRow }) {
  const { name, state, status, drain, recordsCalls, failing, running } = node;
  const verb = drain ? "Resume" : "Drain";
  return (
    <li class={`is-${status}`}>
      <strong title={node.labelsText}>
        {may("payloads") ? <a href={linkTo("node", name)}>{name}</a> : name}
      </strong>{" "}
      <span class={LOOKS[status]}>
        {status === "drained" && state === "draining" ? state : status}
        {drain && status !== "drained" && ", drained"}
        {state === "closed" && status !== "rebooting" && ", closed for a reboot"}
      </span>{" "}
      {may("pause") && recordsCalls && past.value === undefined && (
        <button
          type="button"
          aria-label={`${verb} ${name}`}
          onClick={() => confirmDrain(name, !!drain, !!failing)}
        >
          {verb}
        </button>
      )}
      <p>
        {failing && <Failures of={failing} node={name} />}
        {(status !== "failing" || running > 0) && <Doing of={node} />}
      </p>
    </li>
  );
}

/** How often a task type has failed on a node, with a link to the node's tasks. */
export function Failures(props: {
  readonly of: NonNullable<NodeRow["failing"]>;
  readonly node: string;
}) {
  const { name, failed, attempts } = props.of;
  const text = `${failed.toLocaleString("en")} of ${attempts.toLocaleString("en")} recent attempts`;
  const link = linkTo("tasks", undefined, { tab: "all", node: props.node });
  return (
    <span class="failures">
      {may("payloads") ? <a href={link}>{text}</a> : text} of {name} failed.{" "}
    </span>
  );
}

function Doing({ of }: { readonly of: NodeRow }) {
  const { name, state, reboot, offSince, unreachable, drain, running, task } = of;
  if (reboot?.overdue) {
    return (
      <>
        Not back from a reboot, due <Clock at={reboot.until} />
      </>
    );
  }
  if (reboot) {
    return (
      <>
        For <Since at={reboot.since} />, due back by{" "}
        <time dateTime={reboot.until}>{minuteText(reboot.until)}</time>
      </>
    );
  }
  if (state === "off") return <>Offline {offSince && ["for ", <Since key="" at={offSince} />]}</>;
  if (unreachable) return <span title={unreachable}>Workers cannot reach it</span>;
  if (task) {
    return (
      <>
        <a href={linkTo("task", task.id)}>{task.name}</a> <Since at={task.since} />
        {!!task.percent && <Bar percent={task.percent} label={`Progress on ${name}`} />}{" "}
        {running > 1 && (
          <a href={linkTo("tasks", undefined, { tab: "running", node: name })}>
            {running - 1} more
          </a>
        )}
      </>
    );
  }
  if (running > 0) return <>{running === 1 ? "1 call" : `${running} calls`}</>;
  if (state === "leaving") return <>Its agent is stopping</>;
  const why = [drain?.by && `By ${drain.by}`, drain?.reason].filter(Boolean).join(": ");
  return why || <span class="labels">{of.labelsText}</span>;
}

/** It asks first, because another node may have moved under the pointer. */
export async function confirmDrain(
  agent: string,
  isDrained: boolean,
  isFailing = false,
): Promise<void> {
  const yes = isDrained ? "Resume" : "Drain";
  const caution = isFailing ? " Its recent attempts have failed, so repair it first." : "";
  const text = isDrained
    ? `The node accepts calls again, and its waiting tasks start.${caution}`
    : "The node finishes its calls, and accepts no new ones until you resume it.";
  const fields = isDrained ? [] : [REASON];
  await confirmWith({
    ...{ title: `${yes} ${agent}`, text, yes, fields },
    save: ({ reason }) =>
      isDrained
        ? actOrSay({ action: "resumeAgent", agent }, "resumed")
        : actOrSay(
            { action: "drainAgent", agent, reason: reason as string | undefined },
            "drained",
          ),
  });
}
