import { describeConformance } from "../../support/describe-conformance.ts";
import { etcdOpener } from "../../support/etcd-harness.ts";
import { extent } from "../../support/extent.ts";
import { withDecorators } from "../../support/store-harness.ts";

const [bare, ...decorated] = withDecorators("etcd 3.5", etcdOpener({ line: "3.5" }));
// Quick runs meet the decorators on the store in memory.
describeConformance([bare, ...extent([], decorated)]);
