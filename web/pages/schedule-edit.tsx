/** The form that changes a schedule, or where to change one that code declares. */
import { useState } from "preact/hooks";
import { CANVAS } from "../../src/base/values/canvas-names.ts";
import type { ScheduleAnswer } from "../../src/client/index.ts";
import { messageOf, notice } from "../acting.ts";
import { Command } from "../parts/basics.tsx";
import { type FieldType, JSON_VALUE, TEXT } from "../parts/field-types.ts";
import { type Draft, type Field, FieldForm, type Values } from "../parts/fields.tsx";
import { COUNT, DURATION } from "../parts/quantity-types.ts";
import { client, may, past } from "../state.ts";

type Schedule = ScheduleAnswer["schedule"];
type Timing = keyof typeof TIMINGS;

const TIMINGS = { cron: "by a cron expression", every: "at an interval", at: "once" };

const OVERLAPS: Readonly<Record<Schedule["overlap"], string>> = {
  skip: "skip the new run",
  bufferOne: "let one run wait",
  bufferAll: "let all runs wait",
  cancelOther: "cancel the earlier run",
  allow: "run both",
};

const CATCH_UP: FieldType<Schedule["catchUp"]> = {
  read: (given) => {
    const text = given.trim();
    return text === "none" || text === "last" ? text : DURATION.read(text);
  },
  write: (value) => (typeof value === "number" ? DURATION.write(value) : value),
};

interface Subject {
  readonly of: Schedule;
  readonly inputRedacted: boolean;
}

/** Lets the user change a schedule, or says where that is done. */
export function ScheduleEdit(subject: Subject) {
  const { name, declared, jobScheduler } = subject.of;
  if (past.value !== undefined) return null;
  if (jobScheduler) {
    return (
      <p class="note">
        This is a scheduler of <code>etask/bullmq</code>. Change it in the code: at its{" "}
        <code>upsertJobScheduler</code>, or its <code>add</code> with <code>repeat</code>.
      </p>
    );
  }
  if (!declared) return may("schedules") ? <EditForm {...subject} /> : null;
  return (
    <p class="note">
      To change it, {declared.droppedAt ? "restore" : "edit"} the <code>defineSchedule</code> named{" "}
      <code>{name}</code> in the code of the app {declared.app}, and deploy that.
    </p>
  );
}

function EditForm({ of: schedule, inputRedacted }: Subject) {
  const { name, revision } = schedule;
  const [chosen, choose] = useState<Timing | undefined>(undefined);
  const timing = chosen ?? timingOf(schedule);
  const showsInput = may("payloads") && may("enqueue") && !inputRedacted;
  const fields = [
    ...timingFields(schedule, timing),
    ...policyFields(schedule),
    // A canvas consists of several tasks, each with its own input and options.
    ...(schedule.task === CANVAS ? [] : taskFields(schedule, showsInput)),
  ];
  const save = async (_: Values, { changed, revision: ifRevision }: Draft) => {
    if (Object.keys(changed).length === 0) return "Nothing was changed.";
    // `null` removes a start or an end that the user has emptied.
    const changes = Object.entries(changed).map(([field, value]) => [field, value ?? null]);
    try {
      await client.value.call("schedules.edit", {
        name,
        ...Object.fromEntries(changes),
        ifRevision,
      });
    } catch (error) {
      return messageOf(error);
    }
    notice.value = { text: `${name} updated.` };
    return undefined;
  };
  return (
    <details class="edit">
      <summary>Edit</summary>
      <p>
        <label>
          Runs{" "}
          <select
            value={timing}
            onChange={({ currentTarget }) => choose(currentTarget.value as Timing)}
          >
            {Object.entries(TIMINGS).map(([value, text]) => (
              <option key={value} value={value}>
                {text}
              </option>
            ))}
          </select>
        </label>
      </p>
      {inputRedacted && (
        <p class="faint">Parts of the input are hidden from you, so you cannot edit it here.</p>
      )}
      <FieldForm
        variant={chosen}
        id="schedule"
        fields={fields}
        yes="Save"
        save={save}
        revision={revision}
      >
        {() => "New times apply from now. Tasks that it has already created do not change."}
      </FieldForm>
      <p class="faint">
        For its other options: <Command text="etask schedules edit --help" />
      </p>
    </details>
  );
}

function timingOf({ cron, every }: Schedule): Timing {
  if (cron !== undefined) return "cron";
  return every === undefined ? "at" : "every";
}

/** An option that an edit cannot remove, so its field may be empty only while it is not set. */
function optional(name: string, label: string, type: FieldType, value: unknown): Field {
  return { name, label, type, value, empty: value === undefined ? "none" : undefined };
}

function timingFields(schedule: Schedule, timing: Timing): Field[] {
  const { cron, timeZone = "UTC", every, at, start, end } = schedule;
  if (timing === "at") {
    return [{ name: "at", label: "Time, as in 2030-01-31T09:00Z", type: TEXT, value: at }];
  }
  const bounds = [
    {
      name: "start",
      label: "Not before, as in 2030-01-31T09:00Z",
      type: TEXT,
      value: start,
      empty: "none",
    },
    { name: "end", label: "Not after", type: TEXT, value: end, empty: "none" },
  ];
  if (timing === "every") {
    return [{ name: "every", label: "Interval", type: DURATION, value: every }, ...bounds];
  }
  return [
    { name: "cron", label: "Cron expression", type: TEXT, value: cron },
    { name: "timeZone", label: "Time zone", type: TEXT, value: timeZone },
    ...bounds,
  ];
}

function policyFields({ jitter, overlap, catchUp }: Schedule): Field[] {
  const overlapLabel = "If the previous run has not ended";
  const catchUpLabel = "Missed runs to start: none, last, or those within a duration";
  return [
    { name: "jitter", label: "Jitter: delay each run by up to", type: DURATION, value: jitter },
    { name: "overlap", label: overlapLabel, type: TEXT, value: overlap, choices: OVERLAPS },
    { name: "catchUp", label: catchUpLabel, type: CATCH_UP, value: catchUp },
  ];
}

function taskFields(schedule: Schedule, showsInput: boolean): Field[] {
  const { queue, priority, expiresIn, totalTimeout, input } = schedule;
  return [
    { name: "queue", label: "Queue", type: TEXT, value: queue },
    { name: "priority", label: "Priority (0 to 9)", type: COUNT, value: priority },
    optional("expiresIn", "A run expires unless it starts within", DURATION, expiresIn),
    optional("totalTimeout", "Total timeout of a run", DURATION, totalTimeout),
    ...(showsInput ? [optional("input", "Input (JSON)", JSON_VALUE, input)] : []),
  ];
}
