/** Runs the agent of `etask agent`, with the settings of its flags and its file. */
import { isIPv6 } from "node:net";
import { fallbackWarning } from "../app/default-store.ts";
import { InvalidOptionsError } from "../base/errors.ts";
import { addressText, isLoopback } from "../base/text/address-text.ts";
import { requireInteger, shown } from "../base/values/options.ts";
import { commandMethod } from "../tasks/command/command-method.ts";
import { serveAgent } from "../tasks/rpc/agent.ts";
import type { AgentMethod } from "../tasks/rpc/agent-method.ts";
import type { AgentOptions } from "../tasks/rpc/agent-options.ts";
import { type AgentSettings, readAgentConfig, readKeysFile, settingError } from "./agent-config.ts";
import { type Cli, type StoreUse, storeAlone, storeUrlOf } from "./cli.ts";
import { startLog } from "./start-log.ts";
import { catchStopSignals } from "./stop-signal.ts";
import type { WorkerLogLevel } from "./worker-log.ts";

/** The options of the command besides the agent's settings. */
export interface AgentArguments extends StoreUse {
  readonly config?: string;
  readonly logLevel: WorkerLogLevel;
}

/** Serves until a stop signal. Checks all settings and programs before it opens the store. */
export async function runAgent(
  cli: Cli,
  given: AgentArguments,
  flags: AgentSettings,
): Promise<void> {
  const { config } = given;
  const file = config === undefined ? {} : await readAgentConfig(config);
  const options = await agentOptionsOf(cli, merged(file, flags));
  const choice = await storeAlone(cli, given);
  const named = choice.store ?? file.store;
  const url = storeUrlOf(cli, named === undefined ? given : { store: named });
  using log = await startLog(cli.output, given.logLevel);
  const warning = named === undefined ? fallbackWarning(url, cli.env) : undefined;
  if (warning !== undefined) log.warn(warning);
  using stop = catchStopSignals(cli.clock);
  const store = choice.storeConfig ?? url;
  const agent = await serveAgent({ codec: choice.codec, ...options, store }).catch(
    (error: unknown) => {
      if (config === undefined || !(error instanceof InvalidOptionsError)) throw error;
      const [field = ""] = error.message.split(/\W/);
      throw field in file && !(field in flags) ? settingError(config, error) : error;
    },
  );
  await agent.run({ signal: stop.signal });
}

function merged(file: AgentSettings, flags: AgentSettings): AgentSettings {
  return {
    ...file,
    ...flags,
    ...(flags.tls && { tls: { ...file.tls, ...flags.tls } }),
    labels: { ...file.labels, ...flags.labels },
    methods: { ...file.methods, ...flags.methods },
  };
}

async function agentOptionsOf(
  { clock }: Cli,
  settings: AgentSettings,
): Promise<Omit<AgentOptions, "store">> {
  const { name, host = "127.0.0.1", port = 0, methods = {}, keysFile, ...others } = settings;
  if (name === undefined) {
    throw new InvalidOptionsError('--name is required, or "name" in the configuration file.');
  }
  if (Object.keys(methods).length === 0) {
    throw new InvalidOptionsError('--method is required, or "methods" in the configuration file.');
  }
  const bareHost = host.replace(/^\[(.*)\]$/, "$1");
  if (!isIPv6(bareHost) && !/^[\w.-]+$/.test(bareHost)) {
    throw new InvalidOptionsError(
      `The host must be a name or an IP address, without a port; got ${shown(host)}.`,
    );
  }
  if (!isLoopback(bareHost) && !others.tls && !others.insecure) {
    throw new InvalidOptionsError(
      `An agent on ${host} can be called from other hosts: use --tls-cert, --tls-key and ` +
        "--tls-ca, or --insecure if only trusted hosts can reach it.",
    );
  }
  const address = addressText({ host: bareHost, port: requireInteger("port", port, 0, 65_535) });
  const served = new Map<string, AgentMethod>();
  for (const [method, { options, folder, source }] of Object.entries(methods)) {
    try {
      served.set(method, await commandMethod(options, { agent: name, folder, clock }));
    } catch (error) {
      throw settingError(source, error);
    }
  }
  const codec = keysFile !== undefined && { codec: await readKeysFile(keysFile) };
  return { ...others, ...codec, name, address, methods: Object.fromEntries(served) };
}
