/** Tasks that agents on other machines carry out, or any gRPC service. */

export type { AgentChoice } from "../../task/read/live-agents.ts";
export { Agent, serveAgent } from "./agent.ts";
export {
  type AgentCall,
  type AgentMethod,
  type EndsAgentOptions,
  type MethodDefinition,
  method,
} from "./agent-method.ts";
export type { AgentOptions, AgentTlsOptions, ServeAgentOptions } from "./agent-options.ts";
export type { GrpcMessage, GrpcServiceOptions } from "./grpc-service.ts";
export type { GrpcStatusName, GrpcVerdict, GrpcVerdicts } from "./grpc-status.ts";
export { type GrpcTaskOptions, grpcTask } from "./grpc-task.ts";
export type { AgentView, ListAgentsOptions } from "./list-agents.ts";
export {
  AgentAbsentError,
  AgentBusyError,
  AgentGoneError,
  AgentInUseError,
  AgentMethodUnknownError,
  AgentNameTakenError,
  AgentProtocolError,
  AgentRestartedError,
  CallAbortedError,
  type CallAbortReason,
  RpcDeniedError,
  RpcFailedError,
  RpcUnavailableError,
} from "./rpc-errors.ts";
export { type RpcTaskOptions, type RpcTlsOptions, rpcTask } from "./rpc-task.ts";
export { type RpcCallOptions, RpcTask } from "./rpc-task-class.ts";
