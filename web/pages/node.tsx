import type { NodeAnswer } from "../../src/client/index.ts";
import { act } from "../acting.ts";
import { useAnswer } from "../answers.ts";
import { shortId } from "../ids.ts";
import { Answer, Command, Heading, State, Table } from "../parts/basics.tsx";
import { Ago, Clock, dateText } from "../parts/time.tsx";
import { linkTo, may } from "../state.ts";
import { Failures } from "./nodes.tsx";

type Node = NodeAnswer["node"];

/** One node with its calls, waiting tasks and permits. */
export function NodePage({ name }: { readonly name: string }) {
  const shown = useAnswer("node", { name });
  const found = shown.answer?.node;
  const mayDrain = found?.recordsCalls && may("pause");
  return (
    <>
      <Heading aside={mayDrain && <DrainButtons of={found} />}>Node {name}</Heading>
      <Answer of={shown}>
        {({ node, agent, isRebooting = false, needsDrain }) => (
          <>
            {node.failing && (
              <p class="note bad">
                This node is failing: <Failures of={node.failing} node={name} />
                {needsDrain ? "Drain it until it is repaired." : "Repair it before you resume it."}
              </p>
            )}
            <Status of={node} agent={agent} isRebooting={isRebooting} />
            <h2>Calls</h2>
            <Calls calls={node.calls} />
            <h2>Waiting tasks</h2>
            <Waiting waiting={node.waiting} />
            <p>
              {node.moreWaiting && "More tasks may be waiting. "}
              <a href={linkTo("tasks", undefined, { node: name })}>All tasks of this node</a>
            </p>
            <h2>Permits</h2>
            <Permits permits={node.permits} />
          </>
        )}
      </Answer>
    </>
  );
}

function Status({
  of: node,
  agent,
  isRebooting,
}: {
  readonly of: Node;
  readonly agent: NodeAnswer["agent"];
  readonly isRebooting: boolean;
}) {
  const { name, state, host, drain, unreachable, reboot } = node;
  const stateText = state === "closed" ? "closed for a reboot" : state;
  const labels = Object.entries(node.labels).map(([label, value]) => `${label}=${value}`);
  return (
    <>
      <p>
        The node is {isRebooting ? "rebooting" : stateText}.{" "}
        <span class="faint">{[host, ...labels].join(" · ")}</span>
      </p>
      {agent && (
        <p class="faint">
          Its agent started <Ago at={agent.startedAt} /> at <code>{agent.address}</code>, with the
          methods {agent.methods.join(", ")}.
        </p>
      )}
      {reboot && (
        <p class={reboot.overdue ? "note bad" : "note warn"}>
          Its reboot began <Ago at={reboot.since} />. It {reboot.overdue ? "was" : "is"} due back by{" "}
          <Clock at={reboot.until} />.
        </p>
      )}
      {drain && (
        <p class="note warn">
          Drained <Ago at={drain.at} />
          {drain.by && ` by ${drain.by}`}
          {drain.reason && `: ${drain.reason}`}
        </p>
      )}
      {unreachable && <p class="note bad">Workers cannot reach it. {unreachable}</p>}
      {state === "off" && !isRebooting && (
        <p class="note">
          If it will not return, free its permits and cancel its tasks, which can fail their
          workflows: <Command text={`etask agents forget ${name}`} />
        </p>
      )}
    </>
  );
}

function Calls({ calls }: Pick<Node, "calls">) {
  if (calls.length === 0) return <p class="faint">No method is running.</p>;
  return (
    <>
      <Table label="Calls" head={["Id", "Task", "State", "Call", "Started"]}>
        {calls.map(({ id, name, state, status, startedAt }) => (
          <tr key={id}>
            <TaskCell id={id} />
            <td>{name}</td>
            <td>
              <State of={state ?? "removed"} />
            </td>
            <td>{status === "waiting" ? "waits for the other calls, to reboot" : status}</td>
            <td>
              <Ago at={startedAt} />
            </td>
          </tr>
        ))}
      </Table>
      {calls.some(({ status }) => status === "abandoned") && (
        <p class="note warn">
          An abandoned call keeps its slot until its method ends or the agent restarts.
        </p>
      )}
    </>
  );
}

function Waiting({ waiting }: Pick<Node, "waiting">) {
  if (waiting.length === 0) return <p class="faint">No task is waiting.</p>;
  return (
    <Table label="Waiting tasks" head={["Id", "Task", "Priority", "Waiting"]}>
      {waiting.map(({ id, name, priority, queue, waitsFor, dueAt }) => (
        <tr key={id}>
          <TaskCell id={id} />
          <td>{name}</td>
          <td>{priority}</td>
          <td>
            {waitsFor === "node" && "for the node"}
            {waitsFor === "queue" && `in queue ${queue}`}
            {dueAt && `until ${dateText(dueAt)}`}
          </td>
        </tr>
      ))}
    </Table>
  );
}

function Permits({ permits }: Pick<Node, "permits">) {
  if (permits.length === 0) return <p class="faint">The node holds no permits.</p>;
  return (
    <Table label="Permits" head={["Taken by", "Limit", "Key", "Held until"]}>
      {permits.map(({ limit, key, task, heldBy }) => (
        <tr key={`${task} ${limit}`}>
          <TaskCell id={task} />
          <td>
            <a href={linkTo("limit", limit)}>{limit}</a>
          </td>
          <td>{key}</td>
          <td>{heldBy === "node" ? "the node is back or forgotten" : "the call ends"}</td>
        </tr>
      ))}
    </Table>
  );
}

function TaskCell({ id }: { readonly id: string }) {
  return (
    <th scope="row">
      <a href={linkTo("task", id)}>{shortId(id)}</a>
    </th>
  );
}

/** Side by side, so that somebody else's drain does not turn a click into a resume. */
function DrainButtons({ of: { name: agent, drain } }: { readonly of: Node }) {
  return (
    <span class="actions">
      <button
        type="button"
        aria-label={`Drain ${agent}`}
        disabled={Boolean(drain)}
        onClick={() => act({ action: "drainAgent", agent }, "drained")}
      >
        Drain
      </button>
      <button
        type="button"
        aria-label={`Resume ${agent}`}
        disabled={!drain}
        onClick={() => act({ action: "resumeAgent", agent }, "resumed")}
      >
        Resume
      </button>
    </span>
  );
}
