/** A turn that sleeps at an approval, so that a test can deploy other code before it continues. */
import * as ai from "ai";
import { MockLanguageModelV4 } from "ai/test";
import { expect } from "vitest";
import { z } from "zod";
import * as agents from "../../../src/ai/index.ts";
import { uiMessageOf } from "../../../src/ai/message.ts";
import { approvalSignal, chatChunks } from "../../../src/client/chat-stream.ts";
import * as etask from "../../../src/index.ts";
import { useThirdLayout } from "../../support/first-layout.ts";
import { createWorld } from "../../support/world.ts";
import { textChunks } from "./mock-model.ts";
import { eventsOf } from "./support.ts";

export type Release = typeof etask & typeof agents;

/** What the code of a deploy builds its tools with. Each notes its input, and returns "paid". */
export interface Kit {
  plain(schema: z.ZodType, more?: object): ai.Tool;
  task(schema: z.ZodType, more?: { name?: "other"; input?(given: never): unknown }): ai.Tool;
}

/** The settings of `runAgent` in one deploy. */
export type Code = (kit: Kit) => { tools?: ai.ToolSet; [setting: string]: unknown };

export interface Plan {
  /** The call of `pay` awaits an approval, or has finished while another call awaits one. */
  readonly state: "approved" | "finished";
  /** The parts of the first response, besides that other call. */
  readonly parts?: readonly object[];
  /** The previous release will open the store later, so the store must have its layout. */
  readonly isStoreShared?: boolean;
}

export const CURRENT: Release = { ...etask, ...agents };

export const callOf = (toolName: string, input: unknown, more: object = {}) => [
  { type: "tool-input-start", id: toolName, toolName, ...more },
  {
    type: "tool-call",
    toolCallId: toolName,
    toolName,
    input: typeof input === "string" ? input : JSON.stringify(input),
    ...more,
  },
];

/** Sends these parts, and later the text `answer`. */
export function modelOf(first: readonly object[], answer = "Done") {
  return new MockLanguageModelV4({
    async doStream({ prompt }) {
      const calls = prompt.at(-1)?.role === "user" && first.length > 0;
      const finishReason = { unified: calls ? "tool-calls" : "stop" };
      const usage = { inputTokens: { total: 1 }, outputTokens: { total: 1 } };
      const parts = [
        ...(calls ? first : textChunks(answer)),
        { type: "finish", finishReason, usage },
      ];
      return { stream: ai.simulateReadableStream({ chunks: parts as never[], ...NO_DELAY }) };
    },
  });
}

const NO_DELAY = { initialDelayInMs: null, chunkDelayInMs: null };

function tasksOf(release: Release, code: Code, usual: object, ran: unknown[], saved: unknown[]) {
  const pay = (input: unknown) => ran.push(input) && "paid";
  const children = {
    payment: release.defineTask({ name: "payment", run: pay }),
    other: release.defineTask({ name: "other", run: pay }),
  };
  const kit: Kit = {
    plain: (inputSchema, more) => ({ inputSchema, execute: pay, ...more }),
    task: (inputSchema, { name = "payment", ...more } = {}) =>
      release.taskTool(children[name as "other"], {
        description: "Pays",
        inputSchema,
        ...more,
      } as never),
  };
  const turn = release.defineTask({
    name: "turn",
    async run(_: undefined, ctx) {
      const { tools, ...settings } = code(kit);
      const gate = ai.tool({ inputSchema: z.object({}), execute: () => "open" });
      const call = { ...usual, ...settings, tools: { ...tools, gate } };
      // The tests read in the saved message why a call has failed.
      const shown = release === CURRENT && { redactToolErrors: false };
      await release.runAgent(ctx, call as never, { save: (it) => void saved.push(it), ...shown });
    },
  });
  return [turn, children.payment, children.other] as const;
}

/** Runs a turn until it sleeps. */
export async function startDeployed(code: Code, plan: Plan, release = CURRENT) {
  const { state, parts = callOf("pay", { to: "Bob" }) } = plan;
  const world = createWorld();
  if (plan.isStoreShared) await world.drive(useThirdLayout(world.storage.open()));
  const model = modelOf([...parts, ...callOf("gate", {})]);
  const usual = {
    model,
    prompt: "Pay Bob",
    stopWhen: ai.isStepCount(3),
    toolApproval: { gate: "user-approval", ...(state === "approved" && { pay: "user-approval" }) },
  };
  const ran: unknown[] = [];
  const saved: ai.UIMessage[] = [];
  const open = async (from: Release, version: Code) => {
    const tasks = tasksOf(from, version, usual, ran, saved);
    const { clock, random, storage } = world;
    const options = { store: storage.open(), clock, random, tasks, logger: false } as const;
    const app = await world.drive(from.createApp(options));
    await world.drive(app.createWorker({ awake: 0 }).start());
    return { app, turn: tasks[0] };
  };
  let running = await open(release, code);
  await world.drive(running.turn.delay(undefined, { id: "turn" }));
  await world.clock.advance("1s");
  const chunks = async () => chatChunks(await world.drive(eventsOf(running.app, "turn")));
  const before = await chunks();
  return {
    ran,
    /** The chunks that were shown before any deploy. */
    before,
    /** The last prompt, as JSON. */
    told: () => JSON.stringify(model.doStreamCalls.at(-1)?.prompt),
    async deploy(version: Code, from = CURRENT) {
      await world.drive(running.app.close());
      running = await open(from, version);
    },
    async approve() {
      for (const { type, approvalId } of before) {
        if (type !== "tool-approval-request") continue;
        const signal = etask.defineSignal<object>(approvalSignal(String(approvalId)));
        await world.drive(running.app.tasks.signal("turn", signal.name, { approved: true }));
      }
      await world.clock.advance("1s");
    },
    task: () => world.drive(running.app.tasks.get("turn")),
    async retry() {
      await world.drive(running.app.tasks.retry("turn"));
      await world.clock.advance("1s");
    },
    /** The saved part of the first call. Checks that no chunk was changed, lost or repeated. */
    async savedCall() {
      const after = await chunks();
      const message = saved.at(-1) as ai.UIMessage;
      expect(after.slice(0, before.length)).toEqual(before);
      const ofCalls = after
        .filter((it) => it.toolCallId)
        .map((it) => `${it.type} ${it.toolCallId}`);
      expect(ofCalls).toEqual([...new Set(ofCalls)]);
      expect(message).toEqual(await uiMessageOf(message.id, after as never));
      return message.parts.find(ai.isToolUIPart);
    },
    async [Symbol.asyncDispose]() {
      await world.drive(running.app.close());
      await world[Symbol.asyncDispose]();
    },
  };
}
