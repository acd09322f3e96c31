import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { expect, test } from "vitest";
import { makeSandbox } from "./command.ts";
import { withinAt } from "./within.ts";

const FLAGS = ["--name=n", "--method=m=cat"];

/** What `etask agent` says when it refuses a file. A `|` in `text` is a line break. */
async function refusalOf(text: string | Buffer, flags = FLAGS): Promise<string> {
  await using sandbox = await makeSandbox();
  const file = join(sandbox.directory, "agent.json");
  await writeFile(file, typeof text === "string" ? text.replaceAll("|", "\n") : text);
  const { code, stderr } = await withinAt(sandbox.store, "agent", ...flags, "--config", file);
  expect(code).toBe(2);
  return stderr.replaceAll(`${sandbox.directory}/`, "");
}

const method = (fields: string) => `{"methods":{|"a":{"command":"cat",|${fields}}}}`;

test.each([
  ['{|"calsMax":1}', 2, 'has no option "calsMax"'],
  ['{|"callsmax":1}', 2, "insecure, callsMax, leaseTtl, callerGrace, drain, idle, keysFile"],
  ['{|"callsMax":0}', 2, 'agent.json: "callsMax" must be a whole number'],
  ['{"drain":"1s",|"port":|"80"}', 2, '"port" must be a whole number'],
  ['{"port":1,|"port":2}', 2, '"port" is repeated'],
  ['{|"port":1,}', 2, "trailing comma"],
  ['\ufeff{\r|"port":1\r|"host":"a"}', 3, "a comma is missing"],
  ['{|"tls":null}', 2, '"tls" cannot be null'],
  ['{"tls":{|"key":"b",|"cert":"a"}}', 3, '"tls.cert" cannot be read'],
  ['{"tls":{|"crt":"a"}}', 2, '"tls" has no option "crt"'],
  ['{|"tls":{"cert":"a"}}', 2, "requires cert and key"],
  ['{|"insecure":"no"}', 2, '"insecure" must be true or false'],
  ['{"labels":{|"rack":1}}', 2, '"labels.rack" must be a string'],
  ['{"labels":{|"a b":"1"}}', 2, "a name in labels must be"],
  ['{|"host":"localhost:4600"}', 2, '"host" must be a name or an IP address, without a port'],
  ['{|"host":"0.0.0.0"}', 2, 'set "tls" with "ca", or "insecure": true'],
  ['{"tls":{"cert":"a","key":"b"},|"host":"0.0.0.0"}', 2, 'set "tls" with "ca"'],
  ['{"insecure":true,|"host":"0.0.0.0"}', 2, '"advertise" must give the host'],
  ['{|"advertise":"a:b"}', 2, '"advertise" must be host:port'],
  ['{|"leaseTtl":"soon"}', 2, '"leaseTtl" must be a duration'],
  ['{|"drain":"20"}', 2, '"drain" must be a duration'],
  ['{"idle":{|"cpu":7}}', 2, '"idle.cpu" must be a fraction'],
  ['{"idle":{|"cpus":1}}', 2, 'has no option "cpus"'],
  ['{|"keysFile":"none"}', 2, 'Cannot read the "keysFile" file'],
  ['{|"methods":[]}', 2, '"methods" must be an object'],
  ['{"methods":{|"a b":"cat"}}', 2, "a method's name must be"],
  ['{"methods":{|"a":"./none"}}', 2, 'method "a": Program not found'],
  ['{"methods":{|"a":"./agent.json"}}', 2, "chmod +x"],
  ['{"methods":{"a":["cat",|7]}}', 2, '"command" must be a string'],
  ['{"methods":{"a":{|"command":"./none"}}}', 2, "Program not found"],
  [method('"cwd":"none"'), 3, "The working directory none does not exist"],
  [method('"timeout":1'), 3, 'has no option "timeout"'],
  [method('"killGrace":"1h"'), 3, 'method "a": "killGrace" must be a duration'],
  [method('"limits":{|"openFiles":1}'), 4, '"limits.openFiles" must be'],
  [method('"exitCodes":{"1":"final",|"2":"fatal"}'), 4, '"exitCodes.2" must be one of'],
  [method('"exitCodes":{"1":"final",|"300":"final"}'), 4, '"exitCodes" must be'],
  [method('"env":{"set":{|"A":1}}'), 4, '"env.set.A" must be a string'],
])("agent: the file %s is refused by its line and field", async (text, line, message) => {
  const said = await refusalOf(text);
  expect(said).toContain(message);
  expect(said).toContain("agent.json");
  expect(said).toMatch(new RegExp(`\\b[Ll]ine ${line}\\b`));
  expect(said).not.toMatch(/--[a-z]/);
});

test("agent: a bad name in the file is refused by its line, also in UTF-16", async () => {
  const text = Buffer.from('\ufeff{\n"name":"a b"}', "utf16le");
  expect(await refusalOf(text, ["--method=m=cat"])).toContain('Line 2 of agent.json: "name" must');
});

test("agent: a bad store in the file is refused by its line, and keeps its code", async () => {
  await using sandbox = await makeSandbox();
  await writeFile(join(sandbox.directory, "agent.json"), '{\n"store":"redis://a"}');
  const { code, stderr } = await sandbox.start("agent", ...FLAGS, "--config=agent.json", "--json")
    .ended;
  expect(code).toBe(2);
  expect(stderr).toContain("Line 2 of agent.json: ");
  expect(stderr).toContain("STORE_URL");
  expect(stderr).not.toContain("--store");
});

test("agent: a port of the file that is in use is refused by its line", async () => {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  try {
    const said = await refusalOf(`{|"port":${(server.address() as AddressInfo).port}}`);
    expect(said).toContain('Line 2 of agent.json: "port" must be one the agent can listen on');
  } finally {
    server.close();
  }
});

test.each([
  ['{"callsMax":1}', "--calls-max=0", "--calls-max must be"],
  ['{"host":"localhost"}', "--host=0.0.0.0", "or --insecure"],
  ['{"methods":{"a":"cat"}}', "--method=a=./none", "--method a: Program not found"],
])("agent: with the file %s, the flag %s is refused as a flag", async (text, flag, message) => {
  const said = await refusalOf(text, [...FLAGS, flag]);
  expect(said).toContain(message);
  expect(said).not.toContain("Line ");
});

test("agent: every duration of the file gets the note about units, unless a flag overrides it", async () => {
  await using sandbox = await makeSandbox();
  const config = {
    drain: 20,
    leaseTtl: 5_000,
    callerGrace: "1.500s",
    idle: { eventLoopDelay: 30, cpu: 1 },
    methods: { "a.b": { command: "cat", killGrace: 9 }, c: { command: "cat", killGrace: 0 } },
    callsMax: 4,
  };
  await writeFile(join(sandbox.directory, "agent.json"), JSON.stringify(config, null, 1));
  const notesWith = async (...flags: string[]) => {
    const agent = sandbox.start("agent", "--name=n", "--config=agent.json", ...flags);
    await agent.line("stdout", (line) => line.includes("agent registered"));
    agent.signal("SIGTERM");
    return (await agent.ended).stderr.split("\n");
  };
  const unit = "a number without a unit is milliseconds. For seconds, write";
  const notes = [
    `Line 2 of agent.json: "drain": 20 means 20ms: ${unit} "20s".`,
    `Line 3 of agent.json: "leaseTtl": 5000 means 5s: ${unit} "5000s".`,
    'Line 4 of agent.json: "callerGrace": "1.500s" means 1500ms: the dot is a decimal point.',
    `Line 6 of agent.json: "eventLoopDelay": 30 means 30ms: ${unit} "30s".`,
    `Line 12 of agent.json: "killGrace": 9 means 9ms: ${unit} "9s".`,
  ];
  expect(await notesWith()).toEqual(notes);
  expect(await notesWith("--drain=20s")).toEqual(notes.slice(1));
});
