import { spawn } from "node:child_process";
import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { findInConda } from "../../../scripts/conda.mjs";
import { freePort } from "../../../scripts/etcd.mjs";
import { startEtcd } from "../../support/etcd-server.ts";
import { runIn } from "../package/installed.ts";

/** They say of a file what is wrong with it. */
const PROGRAMS = ["docker-compose", "kube-apiserver", "kubectl"];
const PACKAGES = ["docker-compose", "kubernetes-server", "kubernetes-client"];

/** The folder with {@link PROGRAMS}. Throws `MissingProgram` if they cannot be installed. */
export function findJudges(): Promise<string> {
  return findInConda("kubernetes", PROGRAMS, PACKAGES);
}

/** The part of Kubernetes that checks and stores what it is told to run. It runs nothing. */
export interface KubernetesApi extends AsyncDisposable {
  /** Runs `kubectl` in a folder. */
  kubectl(folder: string, ...args: readonly string[]): ReturnType<typeof runIn>;
}

/** Starts one on the loopback address, from the programs in a folder. */
export async function startKubernetesApi(programs: string): Promise<KubernetesApi> {
  const directory = await mkdtemp(join(tmpdir(), "etask-kubernetes-"));
  const etcd = await startEtcd();
  const port = await freePort();
  const key = join(directory, "accounts.key");
  const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2_048 });
  await writeFile(key, privateKey.export({ type: "pkcs1", format: "pem" }));
  await writeFile(join(directory, "tokens"), "token,tester,1,system:masters\n");
  const flags = {
    "etcd-servers": `http://${etcd.endpoint.host}:${etcd.endpoint.port}`,
    "bind-address": "127.0.0.1",
    "secure-port": port,
    "cert-dir": directory,
    "token-auth-file": join(directory, "tokens"),
    "service-account-issuer": "https://127.0.0.1",
    "service-account-key-file": key,
    "service-account-signing-key-file": key,
    // Nobody here creates the accounts that it would ask for.
    "disable-admission-plugins": "ServiceAccount",
  };
  const args = Object.entries(flags).map(([name, value]) => `--${name}=${value}`);
  const server = spawn(join(programs, "kube-apiserver"), args, { stdio: "ignore" });
  const access = [`--server=https://127.0.0.1:${port}`, "--insecure-skip-tls-verify"];
  return {
    kubectl: (folder, ...words) =>
      runIn(folder, join(programs, "kubectl"), [...access, "--token=token", ...words]),
    [Symbol.asyncDispose]: async () => {
      const ended = once(server, "exit");
      server.kill("SIGKILL");
      await ended;
      await etcd.stop();
      await rm(directory, { recursive: true, force: true });
    },
  };
}
