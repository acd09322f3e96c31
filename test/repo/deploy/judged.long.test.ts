import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { runIn } from "../package/installed.ts";
import { ROOT, textOf } from "../tidy/files.ts";
import { findJudges, startKubernetesApi } from "./judges.ts";

// Docker Compose and Kubernetes themselves read the files of examples/deploy.

const FOLDER = join(ROOT, "examples/deploy");
const JUDGED_MS_MAX = 900_000;

const TEXT = { type: "string" };
const NUMBER = { type: "integer" };

/** As KEDA describes what our file uses: https://keda.sh/docs/latest/reference/scaledobject-spec */
const SCALED_OBJECT = {
  apiVersion: "apiextensions.k8s.io/v1",
  kind: "CustomResourceDefinition",
  metadata: { name: "scaledobjects.keda.sh" },
  spec: {
    group: "keda.sh",
    scope: "Namespaced",
    names: { kind: "ScaledObject", plural: "scaledobjects" },
    versions: [
      {
        ...{ name: "v1alpha1", served: true, storage: true },
        schema: { openAPIV3Schema: objectOf({ spec: specOf() }) },
      },
    ],
  },
};

function specOf(): object {
  const trigger = objectOf({
    type: TEXT,
    metadata: { type: "object", additionalProperties: TEXT },
  });
  return objectOf({
    scaleTargetRef: objectOf({ name: TEXT }),
    ...{ minReplicaCount: NUMBER, maxReplicaCount: NUMBER },
    triggers: { type: "array", items: trigger },
  });
}

function objectOf(properties: object): object {
  return { type: "object", properties };
}

test(
  "deploy: Docker Compose takes its file",
  async () => {
    const programs = await findJudges();
    const judged = await runIn(FOLDER, join(programs, "docker-compose"), ["config", "--quiet"]);
    expect(judged).toEqual({ code: 0, stdout: "", stderr: "" });
  },
  JUDGED_MS_MAX,
);

test(
  "deploy: Kubernetes takes the manifests, and knows every word of them",
  async () => {
    const programs = await findJudges();
    const folder = await mkdtemp(join(tmpdir(), "etask-judged-"));
    try {
      await using api = await startKubernetesApi(programs);
      const ready = async () => (await api.kubectl(folder, "get", "--raw", "/readyz")).stdout;
      await expect.poll(ready, { interval: 1_000 }).toBe("ok");
      await writeFile(join(folder, "keda.json"), JSON.stringify(SCALED_OBJECT));
      const known = await api.kubectl(folder, "apply", "-f", "keda.json");
      expect(known, known.stderr).toMatchObject({ code: 0 });
      await api.kubectl(folder, "wait", "--for=condition=established", "crd/scaledobjects.keda.sh");

      const judge = ["apply", "--dry-run=server", "--validate=strict", "-f"];
      const judged = await api.kubectl(FOLDER, ...judge, "kubernetes");
      expect(judged, judged.stderr).toMatchObject({ code: 0, stderr: "" });
      expect(judged.stdout.trim().split("\n")).toHaveLength(4);

      const worker = textOf("examples/deploy/kubernetes/worker.yaml");
      await writeFile(join(folder, "worker.yaml"), worker.replace("livenessProbe", "liveProbe"));
      const refused = await api.kubectl(folder, ...judge, "worker.yaml");
      expect(refused.stderr).toContain("liveProbe");
    } finally {
      await rm(folder, { recursive: true, force: true });
    }
  },
  JUDGED_MS_MAX,
);
