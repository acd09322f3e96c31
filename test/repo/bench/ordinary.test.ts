import { expect, test } from "vitest";
import { alternate, type Series } from "../../../bench/ordinary/alternation.ts";
import type { Slice } from "../../../bench/ordinary/deployment.ts";
import { tableOf } from "../../../bench/ordinary/report.ts";
import { dbos } from "../../../bench/peers/contenders/dbos.ts";
import { pgBoss } from "../../../bench/peers/contenders/pg-boss.ts";

const CALM: Slice = {
  server: 1,
  workers: 1,
  producer: 1,
  all: 3,
  startP50: 5,
  startP99: 9,
  cores: 0.5,
  behindMs: 10,
};

function seriesOf(name: string, ...slices: readonly Partial<Slice>[]): Series {
  return { name, title: name, slices: slices.map((slice) => ({ ...CALM, ...slice })) };
}

function report(...series: readonly Series[]): string {
  return tableOf({ title: "A load", series }, 2);
}

async function slicesOf(rate: number, slices: number) {
  const sent: { readonly name: string; readonly atMs: readonly number[] }[] = [];
  const deployments = [pgBoss, dbos].map((contender) => ({
    contender,
    slice: async (atMs: readonly number[]) => {
      sent.push({ name: contender.name, atMs });
      return { ...CALM, all: sent.length };
    },
  }));
  const signal = new AbortController().signal;
  return { sent, series: await alternate(deployments, rate, { slices, signal }) };
}

test("contenders take turns in alternating order, and the first round is not counted", async () => {
  const { series } = await slicesOf(50, 2);
  expect(series.map(({ name, slices }) => [name, slices.map(({ all }) => all)])).toEqual([
    ["pg-boss", [4, 5]],
    ["dbos", [3, 6]],
  ]);
});

test("arrivals differ between rounds, but not between contenders or runs", async () => {
  const { sent } = await slicesOf(50, 1);
  const [first, second, third, fourth] = sent.map(({ atMs }) => atMs);
  expect(first).toHaveLength(50);
  expect(second).toEqual(first);
  expect(third).not.toEqual(first);
  expect(fourth).toEqual(third);
  expect((await slicesOf(50, 1)).sent).toEqual(sent);
});

test("a ratio is the median of paired slices, with its quartiles", () => {
  const own = seriesOf("etask-postgres", { all: 1 }, { all: 4 }, { all: 30 });
  const peer = seriesOf("pg-boss", { all: 2 }, { all: 1 }, { all: 10 });
  expect(report(own, peer)).toContain("| etask-postgres ÷ pg-boss | **3.00** (1.75–3.50) |");
});

test("etask is compared with its own base and with other queues", () => {
  const names = ["etask-etcd", "etask-etcd-base", "etask-postgres", "pg-boss"];
  expect(report(...names.map((name) => seriesOf(name, {}))).match(/\S+ ÷ \S+/g)).toEqual([
    "etask-etcd ÷ etask-etcd-base",
    "etask-etcd ÷ pg-boss",
    "etask-etcd-base ÷ pg-boss",
    "etask-postgres ÷ pg-boss",
  ]);
});

test("a contender is saturated if it mostly fills the cores or falls behind", () => {
  const text = report(
    seriesOf("busy", { cores: 1.8 }, { cores: 1.7 }, {}),
    seriesOf("late", { behindMs: 400 }, {}, { behindMs: 900 }),
    seriesOf("disturbed", {}, { cores: 1.9, behindMs: 900 }, {}),
  );
  expect(text.match(/(?<=Saturated:\*\* )\w+/g)).toEqual(["busy", "late"]);
});
