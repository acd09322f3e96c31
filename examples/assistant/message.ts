import type { UIMessage } from "ai";

/** A message of this application. It may have weather cards. */
export type Message = UIMessage<unknown, { weather: { city: string; celsius: number } }>;
