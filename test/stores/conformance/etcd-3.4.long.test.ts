import { describeConformance } from "../../support/describe-conformance.ts";
import { etcdOpener } from "../../support/etcd-harness.ts";

const open = etcdOpener({ line: "3.4" }, "name space");
describeConformance([{ name: "etcd 3.4, in a namespace", open }]);
