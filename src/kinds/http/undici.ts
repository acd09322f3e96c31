import api from "undici/lib/api/index.js";
import buildConnector from "undici/lib/core/connect.js";
import errors from "undici/lib/core/errors.js";
import Agent from "undici/lib/dispatcher/agent.js";
import Dispatcher from "undici/lib/dispatcher/dispatcher.js";
import EnvHttpProxyAgent from "undici/lib/dispatcher/env-http-proxy-agent.js";
import { joinUndici, type Undici } from "./undici-parts.ts";

/** undici without its global dispatcher, imported so that bundlers find its files. */
export const undici: Undici = joinUndici({
  api,
  buildConnector,
  errors,
  Agent,
  Dispatcher,
  EnvHttpProxyAgent,
});
