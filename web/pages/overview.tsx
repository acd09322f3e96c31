import type { Overview } from "../../src/client/index.ts";
import { useAnswer } from "../answers.ts";
import { Answer, CommandTemplate, Heading, Tile } from "../parts/basics.tsx";
import { linkTo } from "../state.ts";
import { countText } from "../tab-counts.ts";
import { Concerns } from "./concerns.tsx";
import { secondary } from "./loaded.ts";
import { QueueTable } from "./queues.tsx";

/** The state of the system. The totals come first, because a few findings fill the screen. */
export function OverviewPage() {
  const overview = useAnswer("overview", {});
  return (
    <>
      <Heading>Overview</Heading>
      <Answer of={overview}>
        {({ waiting, running, slots, slotsInUse, scheduled, failed, workers, nodes, ...rest }) => (
          <div class="glance">
            <div class="tiles">
              <Tile
                name="Waiting"
                value={waiting}
                link={linkTo("tasks", undefined, { tab: "waiting" })}
              />
              <Tile
                name="Running"
                value={running}
                more={`${countText(slotsInUse)} of ${countText(slots)} slots in use`}
                link={linkTo("tasks", undefined, { tab: "running" })}
              />
              <Tile
                name="Scheduled"
                value={scheduled}
                link={linkTo("tasks", undefined, { tab: "scheduled" })}
              />
              <Tile name="Failed" value={failed} more="excl. steps" link={linkTo("errors")} />
              <Tile name="Workers" value={workers} link={linkTo("workers")} />
              {nodes && <NodesTile of={nodes} />}
            </div>
            <Concerns of={{ ...rest, failed }} />
          </div>
        )}
      </Answer>
      {typeof secondary.value === "object" && <secondary.value.Work />}
      <h2>Queues</h2>
      <Answer
        of={overview}
        isEmpty={({ queues }) => queues.length === 0}
        empty={
          <>
            No queues yet. The first task creates one: <CommandTemplate text="etask enqueue NAME" />
          </>
        }
      >
        {({ queues }) => <QueueTable rows={queues} />}
      </Answer>
    </>
  );
}

function NodesTile({
  of: { total, rebooting, down, failing },
}: {
  readonly of: Required<Overview>["nodes"];
}) {
  const more = Object.entries({ rebooting, down, failing }).flatMap(([status, count]) =>
    count ? `${count} ${status}` : [],
  );
  return <Tile name="Nodes" value={total} more={more.join(", ")} link={linkTo("nodes")} />;
}
