/**
 * What BullMQ exports of its inner parts and back ends. Imports of these names resolve, and each
 * use is refused by name. Their type is `unknown`, so the compiler refuses them first.
 */
import { unsupported } from "./refusals.ts";

/** Stands in for a class, a function, an enum or a constant. */
function refusing(name: string): unknown {
  function refuse(): never {
    throw unsupported(name);
  }
  return new Proxy(refuse, {
    get(target, key) {
      // Tools that inspect a module read symbols, and names such as `__esModule`.
      const isMember = typeof key === "string" && /^[a-z]/i.test(key) && !(key in target);
      return isMember || key === Symbol.toPrimitive ? refuse() : Reflect.get(target, key);
    },
  });
}

const BY_NAME: Record<string, unknown> = new Proxy({}, { get: (_, key) => refusing(String(key)) });

/** @internal */
export const {
  array2obj,
  assertPostgresVersion,
  assertSchemaCompatibility,
  AsyncFifoQueue,
  asyncSend,
  Backoffs,
  BULLMQ_MAJOR_VERSION,
  checkRelayResult,
  Child,
  ChildCommand,
  ChildPool,
  ChildProcessor,
  childSend,
  clientCommandMessageReg,
  ClientType,
  CONNECTION_CLOSED_ERROR_MSG,
  ConnectionClosedError,
  createBunRedisClient,
  createPostgresBackend,
  createPostgresRelayBackend,
  createRedisBackend,
  createRedisBackendFactory,
  createRedisRelayBackend,
  createScripts,
  createValkeyGlideClient,
  decreaseMaxListeners,
  DEFAULT_SCHEMA,
  defaultRepeatStrategy,
  DELAY_TIME_1,
  DELAY_TIME_5,
  ErrorCode,
  errorObject,
  errorToJSON,
  forwardConnectionError,
  getDefaultBackendFactory,
  getLegacyRepeatableJobError,
  getNextMillis,
  getParentKey,
  hasLegacyRepeatableKeyShape,
  increaseMaxListeners,
  invertObject,
  isEmpty,
  isIRedisClient,
  isLegacyRepeatableJobKey,
  isNotConnectionError,
  isPgPool,
  isRedisCluster,
  isRedisInstance,
  isRedisVersionLowerThan,
  isReservedJobId,
  LATEST_SCHEMA_VERSION,
  LEGACY_REPEATABLE_JOBS_MIGRATION_URL,
  lengthInUtf8Bytes,
  LockManager,
  MetricNames,
  MIGRATION_ADVISORY_LOCK_KEY,
  MINIMUM_POSTGRES_VERSION,
  objectToFlatArray,
  optsDecodeMap,
  optsEncodeMap,
  ParentCommand,
  parseObjectValues,
  PostgresConnection,
  PostgresQueueBackend,
  PostgresRelayBackend,
  QUEUE_EVENT_SUFFIX,
  quoteSchemaName,
  randomUUID,
  raw2NextJobData,
  RECOMMENDED_POSTGRES_VERSION,
  RedisQueueBackend,
  RedisRelayBackend,
  Relay,
  RELAY_LAYOUT_VERSION,
  RELAY_MINIMUM_REDIS_VERSION,
  RelayError,
  RelayErrorCode,
  removeAllQueueData,
  removeUndefinedFields,
  runMigrations,
  SchemaMigrationRequiredError,
  SchemaVersionMismatchError,
  setDefaultBackendFactory,
  SpanKind,
  TelemetryAttributes,
  trace,
  tryCatch,
  UnsupportedPostgresVersionError,
  withBackend,
  withDetachedContext,
}: Record<string, unknown> = BY_NAME;

/** @internal */
const toText: unknown = refusing("toString");

/** @internal */
export { toText as toString };
