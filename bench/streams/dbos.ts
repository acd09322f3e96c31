import { importPeer } from "../peers/packages/import-peer.ts";
import { type Chunk, type Span, type Streamer, writeChunks } from "./load.ts";

type Workflow = (span: Span) => Promise<void>;

/** What is used of DBOS. */
interface Dbos {
  setConfig(config: object): void;
  launch(): Promise<void>;
  registerQueue(name: string, options: object): Promise<unknown>;
  registerWorkflow(run: Workflow, options: object): Workflow;
  startWorkflow(run: Workflow, options: object): (span: Span) => Promise<Handle>;
  runStep(run: () => Promise<void>, options: object): Promise<void>;
  writeStream(key: string, value: Chunk): Promise<void>;
  closeStream(key: string): Promise<void>;
  readStream(workflowID: string, key: string): AsyncIterable<Chunk>;
}

interface Handle {
  readonly workflowID: string;
  getResult(): Promise<unknown>;
}

const name = "bench";

/** The reader launches DBOS too, so that notifications wake it. A `DBOSClient` would poll. */
export async function openDbos(systemDatabaseUrl: string, works: boolean): Promise<Streamer> {
  const { DBOS } = (await importPeer("@dbos-inc/dbos-sdk")) as { DBOS: Dbos };
  const run: Workflow = async (span) => {
    await DBOS.runStep(() => writeChunks(span, (chunk) => DBOS.writeStream(name, chunk)), { name });
    await DBOS.closeStream(name);
  };
  const workflow = DBOS.registerWorkflow(run, { name });
  const app = { name, applicationVersion: name, logLevel: "error" };
  DBOS.setConfig({ ...app, systemDatabaseUrl, listenQueues: works ? [name] : [] });
  await DBOS.launch();
  if (works) await DBOS.registerQueue(name, { minPollingIntervalMs: 100 });
  return {
    async *read(span) {
      const handle = await DBOS.startWorkflow(workflow, { queueName: name })(span);
      yield* DBOS.readStream(handle.workflowID, name);
      await handle.getResult();
    },
  };
}
