import { request } from "node:http";
import { expect, test } from "vitest";
import { jsonLines, makeSandbox, type Running, type Sandbox } from "./command.ts";

async function addressOf(dashboard: Running): Promise<URL> {
  const line = await dashboard.line("stdout", (text) => text.includes("http://"));
  return new URL(String(jsonLines(line)[0]?.url));
}

function start(sandbox: Sandbox, ...args: string[]): Running {
  return sandbox.start("dashboard", "--port", "0", "--json", ...args);
}

/** The status of an answer, and which rights it tells of. */
function ask(url: URL, headers: Readonly<Record<string, string>> = {}): Promise<unknown[]> {
  return new Promise((resolve, reject) => {
    const asked = request(new URL("api/session", url), { headers }, async (answer) => {
      let text = "";
      for await (const part of answer) text += part;
      const { rights, message } = JSON.parse(text) as { rights?: string[]; message?: string };
      resolve([answer.statusCode, rights ?? message]);
    });
    asked.on("error", reject).end();
  });
}

test("dashboard: the printed address lets one in, and SIGTERM ends it with 0", async () => {
  await using sandbox = await makeSandbox();
  const dashboard = start(sandbox, "--read-only");
  const url = await addressOf(dashboard);
  const [, token] = url.hash.split("=");
  expect(await ask(url)).toEqual([401, expect.stringContaining("token is missing or wrong")]);
  expect(await ask(url, { authorization: "Bearer 1234" })).toEqual([401, expect.anything()]);
  expect(await ask(url, { authorization: `Bearer ${token}` })).toEqual([200, ["read", "payloads"]]);
  dashboard.signal("SIGTERM");
  expect(await dashboard.ended).toMatchObject({ code: 0, stderr: "" });
});

test("dashboard: without a token no other site can pass for it", async () => {
  await using sandbox = await makeSandbox();
  const url = await addressOf(start(sandbox, "--no-auth", "--allow-host", "Tools.example"));
  expect(await ask(url)).toEqual([200, expect.arrayContaining(["purge"])]);
  expect(await ask(url, { host: "tools.example" })).toEqual([200, expect.anything()]);
  expect(await ask(url, { host: "evil.example" })).toEqual([
    ...[403, expect.stringContaining("start the dashboard with --allow-host evil.example")],
  ]);
});

test.each([
  [["--host", "0.0.0.0"], "set --token, or use --no-auth to allow access without a token"],
  // The missing module ends the command even if it accepts the token.
  [["--token", "", "--app", "tasks.ts"], "--token is empty"],
  [["--token", " ", "--app", "tasks.ts"], "--token is empty"],
  [["--token", "5€", "--app", "tasks.ts"], "no browser can send"],
  [["--token", "word\n", "--app", "tasks.ts"], "ends with a space or a line break"],
  [["--port", "x"], "--port must be a whole number"],
  [["--app", "tasks.ts"], "tasks.ts does not exist"],
])("dashboard: %j is wrong usage", async (args, message) => {
  await using sandbox = await makeSandbox();
  const { code, stdout, stderr } = await sandbox.etask("dashboard", ...args);
  expect({ code, stdout }).toEqual({ code: 2, stdout: "" });
  expect(stderr).toContain(message);
});
