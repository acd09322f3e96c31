import { unlessThrows } from "../../src/base/unless-throws.ts";
import type { ScheduleList } from "../../src/client/index.ts";
import { act } from "../acting.ts";
import { actOrSay } from "../acting-in-forms.ts";
import { useAnswer } from "../answers.ts";
import { Answer, CommandTemplate, Heading, State, Table } from "../parts/basics.tsx";
import { confirm, REASON } from "../parts/confirm.tsx";
import { Json } from "../parts/json.tsx";
import { Menu } from "../parts/menu.tsx";
import { PauseButtons } from "../parts/pause-buttons.tsx";
import { Tags } from "../parts/tags.tsx";
import { Ago, Clock, dateText, durationText } from "../parts/time.tsx";
import { lookOf } from "../shown-state.ts";
import { linkTo, may, past } from "../state.ts";
import { ScheduleEdit } from "./schedule-edit.tsx";

type Schedule = ScheduleList["rows"][number];

/** All schedules with their last and next runs. */
export function SchedulesPage() {
  const schedules = useAnswer("schedules", {});
  return (
    <>
      <Heading>Schedules</Heading>
      <Answer
        of={schedules}
        isEmpty={({ rows }) => rows.length === 0}
        empty={
          <>
            No schedules yet. Create one:{" "}
            <CommandTemplate text="etask schedules create NAME --task TASK --every 1h" />
          </>
        }
      >
        {({ rows, more }) => (
          <>
            <Table label="Schedules" head={["Schedule", "Task", "When", "Next run", "Last runs"]}>
              {rows.map((schedule) => (
                <tr key={schedule.name}>
                  <th scope="row">
                    <a href={linkTo("schedule", schedule.name)}>{schedule.name}</a>
                  </th>
                  <td class="words">{schedule.task}</td>
                  <td class="words">
                    {rhythmText(schedule)}
                    {schedule.jitter > 0 && (
                      <span class="faint">, up to {durationText(schedule.jitter)} later</span>
                    )}
                  </td>
                  <td>
                    {schedule.declared?.droppedAt && (
                      <span class="state failed" title="The app no longer declares it.">
                        {schedule.declared.stopped ? "stopped" : "no longer in the code"}
                      </span>
                    )}
                    {schedule.paused ? (
                      <span class="state scheduled paused">paused</span>
                    ) : hasEnded(schedule) ? (
                      <span class="faint" title={whyNoRun(schedule)}>
                        ended
                      </span>
                    ) : (
                      <Ago at={schedule.nextRun} />
                    )}
                  </td>
                  <td>
                    <Runs of={schedule} />
                  </td>
                </tr>
              ))}
            </Table>
            {more && <p class="faint">There are more. To list all, run: etask schedules list</p>}
          </>
        )}
      </Answer>
    </>
  );
}

function rhythmText({ every, cron, at, timeZone }: Schedule): string {
  if (every !== undefined) return `every ${durationText(every)}`;
  if (cron !== undefined) return `${cron} (${timeZone})`;
  return at ? `once, ${dateText(at)}` : "";
}

function hasEnded({ nextRun, paused, declared }: Schedule): boolean {
  return !nextRun && !paused && !declared?.stopped;
}

function whyNoRun({ paused, declared, at, end }: Schedule): string {
  if (paused) return "None while it is paused.";
  if (declared?.stopped) return "None while it is stopped.";
  if (at) return `None: its only run was due ${dateText(at)}.`;
  return end ? `None: no more run is due before its end, ${dateText(end)}.` : "None.";
}

/** A time in a schedule's zone; `undefined` without one, or if this browser does not know it. */
function zonedText(at: string, timeZone: string | undefined): string | undefined {
  if (!timeZone) return undefined;
  const style = { dateStyle: "medium", timeStyle: "long", timeZone } as const;
  return unlessThrows(() => new Date(at).toLocaleString([...navigator.languages], style));
}

function Runs({ of: { runs } }: { readonly of: Schedule }) {
  if (runs.length === 0) return <span class="faint">none yet</span>;
  return (
    <span class="runs">
      {runs.map(({ id, tick, state, shownState = state }) => {
        const look = shownState === "removed" ? { state, word: state } : lookOf(shownState);
        return (
          <a
            key={id}
            class={`state ${look.state}`}
            href={linkTo("task", id)}
            title={`${dateText(tick)}: ${look.word}`}
          >
            <span class="hidden">{`${look.word}, ${dateText(tick)}`}</span>
          </a>
        );
      })}
    </span>
  );
}

/** One schedule with its next runs and the results of past ones. */
export function SchedulePage({ name }: { readonly name: string }) {
  const answer = useAnswer("schedule", { name });
  const found = answer.answer?.schedule;
  return (
    <>
      <Heading aside={found && past.value === undefined && <ScheduleActions of={found} />}>
        Schedule {name}
      </Heading>
      <Answer of={answer}>
        {({ schedule, next, inputRedacted = false }) => (
          <>
            <p>
              Runs <strong>{schedule.task}</strong> {schedule.cron && "at "}
              {rhythmText(schedule)} in{" "}
              <a href={linkTo("queue", schedule.queue)}>{schedule.queue}</a>
              {schedule.start && `, not before ${dateText(schedule.start)}`}
              {schedule.end && `, not after ${dateText(schedule.end)}`}.
              {schedule.declared && ` Declared by the app ${schedule.declared.app}`}
              {schedule.declared?.droppedAt && ", whose code no longer declares it"}
              {schedule.declared && "."}
              <Tags of={schedule.tags} />
            </p>
            {schedule.declared?.stopped && (
              <p class="note warn">Stopped, because no running worker declares it.</p>
            )}
            {schedule.paused && (
              <p class="note warn">
                Paused <Ago at={schedule.paused.at} />
                {schedule.paused.by ? ` by ${schedule.paused.by}` : ""}
                {schedule.paused.reason ? `: ${schedule.paused.reason}` : ""}
              </p>
            )}
            <div class="columns">
              <NextRuns of={schedule} times={next} />
              <section aria-labelledby="last">
                <h2 id="last">Last runs</h2>
                <ol class="plain">
                  {schedule.runs.toReversed().map(({ id, tick, state, shownState = state }) => (
                    <li key={id}>
                      <State of={shownState} />{" "}
                      <a href={linkTo("task", id)}>
                        <Clock at={tick} />
                      </a>
                    </li>
                  ))}
                </ol>
                <p class="faint">
                  {schedule.fired.toLocaleString("en")} in total,{" "}
                  {schedule.skipped.toLocaleString("en")} skipped
                </p>
              </section>
            </div>
            {schedule.input !== undefined && (
              <>
                <h2>Input</h2>
                <Json value={schedule.input} />
              </>
            )}
            <ScheduleEdit key={schedule.name} of={schedule} inputRedacted={inputRedacted} />
          </>
        )}
      </Answer>
    </>
  );
}

function NextRuns({
  of: schedule,
  times,
}: {
  readonly of: Schedule;
  readonly times: readonly string[];
}) {
  const { jitter, timeZone } = schedule;
  return (
    <section aria-labelledby="next">
      <h2 id="next">Next runs</h2>
      <ol class="plain">
        {times.map((at) => (
          <li key={at}>
            <Clock at={at} text={zonedText(at, timeZone)} />{" "}
            <span class="faint">
              <Ago at={at} />
            </span>
          </li>
        ))}
      </ol>
      {times.length === 0 && <p class="faint">{whyNoRun(schedule)}</p>}
      {jitter > 0 && <p class="faint">Jitter delays each run by up to {durationText(jitter)}.</p>}
    </section>
  );
}

/** Removes a schedule once the user has typed its name. */
async function removeSchedule(schedule: string, isUpserted = false): Promise<void> {
  const title = `Remove ${schedule}?`;
  const returns = isUpserted ? " It returns if the application's code upserts it again." : "";
  const text = `Tasks it has already created continue.${returns}`;
  const sure = await confirm({ title, text, yes: "Remove", typed: schedule });
  if (sure !== undefined) act({ action: "removeSchedule", schedule }, "removed");
}

function ScheduleActions({
  of: { name: schedule, task, queue, paused, revision, declared, jobScheduler },
}: {
  readonly of: Schedule;
}) {
  if (!may("schedules")) return null;
  const trigger = async () => {
    const text = `This enqueues ${task} in queue ${queue} now, in addition to its regular runs.`;
    const save = () => actOrSay({ action: "trigger", schedule }, "created");
    await confirm({ title: `Run ${schedule} now?`, text, yes: "Run now", save });
  };
  const pause = async () => {
    const text = "It creates no more tasks until it is resumed.";
    const asked = { title: `Pause ${schedule}?`, text, yes: "Pause", field: REASON };
    const save = (reason: string, seen: number | undefined) =>
      actOrSay({ action: "pauseSchedule", schedule, reason, revision: seen }, "paused");
    await confirm({ ...asked, revision, save });
  };
  return (
    <div class="actions">
      <button type="button" onClick={trigger}>
        Run now
      </button>
      <PauseButtons
        isPaused={paused !== undefined}
        pause={pause}
        resume={() => act({ action: "resumeSchedule", schedule, revision }, "resumed")}
      />
      {(!declared || declared.droppedAt) && (
        <Menu
          items={[
            {
              label: "Remove",
              run: () => removeSchedule(schedule, jobScheduler),
              isDangerous: true,
            },
          ]}
        />
      )}
    </div>
  );
}
