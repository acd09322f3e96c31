/**
 * Runs `etask agent`: a server on a node that executes configured programs when tasks call its
 * methods. The settings come from flags and from an optional configuration file. `AgentSources`
 * merges the two, and its `check` attributes a validation error to the flag or the line of the file
 * that supplied the value.
 */
import { isIPv6 } from "node:net";
import { InvalidOptionsError } from "../base/errors.ts";
import { addressText, isLoopback } from "../base/text/address-text.ts";
import { requireInteger, shown } from "../base/values/options.ts";
import { requireIntendedStore } from "../env/intended-store.ts";
import { fallbackWarning } from "../env/store-warnings.ts";
import { commandMethod } from "../kinds/command/command-method.ts";
import { serveAgent } from "../kinds/rpc/agent.ts";
import type { AgentMethod } from "../kinds/rpc/agent-method.ts";
import type { AgentOptions } from "../kinds/rpc/agent-options.ts";
import { requireTaskName } from "../task/keys/names.ts";
import { type AgentSettings, readAgentConfig, readKeysFile } from "./agent-config.ts";
import { AgentSources } from "./agent-sources.ts";
import { type Cli, chosenStore, type StoreUse, storeChoiceOf, storeUrlOf } from "./cli.ts";
import { startLog } from "./start-log.ts";
import { catchStopSignals } from "./stop-signal.ts";
import type { WorkerLogLevel } from "./worker-log.ts";

/** The options of the command besides the agent's settings. */
export interface AgentArguments extends StoreUse {
  readonly config?: string;
  readonly logLevel: WorkerLogLevel;
}

/** Serves until a stop signal. Checks all settings and programs before it opens the store. */
export async function runRpcAgent(
  cli: Cli,
  args: AgentArguments,
  flags: AgentSettings,
): Promise<void> {
  const config = args.config === undefined ? undefined : await readAgentConfig(args.config);
  const sources = new AgentSources(flags, config);
  for (const note of sources.unitNotes()) cli.output.note(note);
  const options = await agentOptionsOf(cli, sources);
  const fileStore = config?.settings.store;
  const { url, chosen, storeConfig, codec } = await resolveStore(cli, args, sources, fileStore);
  requireIntendedStore(chosen, cli.env);
  using log = await startLog(cli.output, args.logLevel);
  const warning = chosen.isFallback ? fallbackWarning(url, cli.env) : undefined;
  if (warning !== undefined) log.warn(warning);
  using stop = catchStopSignals(cli.clock);
  const store = storeConfig ?? url;
  const agent = await serveAgent({ ...options, codec: options.codec ?? codec, store }).catch(
    (error: unknown) => {
      throw sources.startError(error);
    },
  );
  await agent.run({ signal: stop.signal });
}

/**
 * The agent's store is the first of `--store`, the store of `--app`, the one in the configuration
 * file, the store of an app that `package.json` names, `ETASK_STORE` and the `.etask` folder.
 */
async function resolveStore(cli: Cli, args: StoreUse, sources: AgentSources, fileStore?: string) {
  const skipsRecordedApp = args.recordedIn !== undefined && fileStore !== undefined;
  const choice: StoreUse = skipsRecordedApp ? {} : await storeChoiceOf(cli, args);
  const store = choice.store ?? fileStore;
  const checkUrl = () => storeUrlOf(cli, store === undefined ? args : { store });
  const url = choice.store === undefined ? await sources.check(["store"], checkUrl) : checkUrl();
  return { ...choice, url, chosen: chosenStore(cli, { ...choice, ...(store && { store }) }, url) };
}

/** Validates the settings, checks each method's program, and returns the agent's options. */
async function agentOptionsOf(
  { clock }: Cli,
  sources: AgentSources,
): Promise<Omit<AgentOptions, "store">> {
  const { name, host, port, methods = {}, keysFile, ...others } = sources.settings;
  if (name === undefined) {
    throw new InvalidOptionsError('--name is required, or "name" in the configuration file.');
  }
  await sources.check(["name"], () => requireTaskName(name, "name"));
  if (Object.keys(methods).length === 0) {
    throw new InvalidOptionsError('--method is required, or "methods" in the configuration file.');
  }
  const address = addressText({
    host: await sources.check(["host"], () => listenHostOf(host, sources)),
    port: requireInteger("port", port ?? 0, 0, 65_535),
  });
  const served = new Map<string, AgentMethod>();
  for (const [method, { options, folder }] of Object.entries(methods)) {
    try {
      served.set(method, await commandMethod(options, { agent: name, folder, clock }));
    } catch (error) {
      throw sources.methodError(method, error);
    }
  }
  const option = sources.isInFile(["keysFile"]) ? '"keysFile"' : "--keys-file";
  const codec = keysFile !== undefined && {
    codec: await sources.check(["keysFile"], () => readKeysFile(keysFile, option)),
  };
  return { ...others, ...codec, name, address, methods: Object.fromEntries(served) };
}

/** Validates the host to listen on. Any host but loopback requires `tls.ca` or `insecure`. */
function listenHostOf(host: string | undefined = "127.0.0.1", sources: AgentSources): string {
  const bareHost = host.replace(/^\[(.*)\]$/, "$1");
  if (!isIPv6(bareHost) && !/^[\w.-]+$/.test(bareHost)) {
    throw new InvalidOptionsError(
      `host must be a name or an IP address, without a port; got ${shown(host)}.`,
    );
  }
  const { tls, insecure } = sources.settings;
  if (isLoopback(bareHost) || tls?.ca !== undefined || insecure) return bareHost;
  const remedy = sources.isInFile(["host"])
    ? 'set "tls" with "ca", or "insecure": true'
    : "use --tls-cert, --tls-key and --tls-ca, or --insecure";
  throw new InvalidOptionsError(
    `An agent on ${host} can be called from other hosts: ${remedy} if only trusted hosts can ` +
      "reach it.",
  );
}
