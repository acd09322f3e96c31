/** An agent process of bench/agents.ts: says when it serves, and when it is called to hold. */
import { openStore, StoreDeniedError } from "etask";
import { serveAgent } from "etask/tasks/rpc";

const [url = "", name = "", ttlMs = "5000", records = "yes"] = process.argv.slice(2);
process.once("disconnect", () => process.exit(1));

const store = await openStore(url);
if (records === "no") {
  // An agent records no calls if its role may not write the key of its node.
  const commit = store.commit.bind(store);
  store.commit = async (parts) => {
    const isDenied = parts.some(({ writes }) => writes.some(({ key }) => key.startsWith("node/")));
    if (isDenied) throw new StoreDeniedError("permission denied");
    return commit(parts);
  };
}

const agent = await serveAgent({
  store,
  name,
  labels: { bench: name },
  leaseTtl: Number(ttlMs),
  methods: {
    echo: (input) => input,
    hold: (_input, { signal }) => {
      process.send?.("called");
      return new Promise((_resolve, reject) => {
        signal.addEventListener("abort", () => reject(signal.reason));
      });
    },
  },
});
process.send?.("serves");
process.channel?.unref();
await agent.run();
await store.close();
