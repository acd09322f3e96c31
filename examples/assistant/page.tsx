/** The page. Open `/?tenant=globex` to be another tenant. */
import { useChat } from "@ai-sdk/react";
import {
  type ChatAddToolApproveResponseFunction,
  type ChatOnToolCallCallback,
  getToolName,
  isToolUIPart,
  lastAssistantMessageIsCompleteWithApprovalResponses,
  lastAssistantMessageIsCompleteWithToolCalls,
} from "ai";
import { DurableChatTransport, type ListedTask } from "etask/client";
import { StrictMode, useEffect, useState } from "react";
import { createRoot } from "react-dom/client";
import type { Message } from "./message.ts";

const headers = { "x-tenant": new URLSearchParams(location.search).get("tenant") ?? "acme" };
const transport = new DurableChatTransport({ api: "/chat", headers });
const sendAutomaticallyWhen = (chat: { messages: Message[] }) =>
  lastAssistantMessageIsCompleteWithApprovalResponses(chat) ||
  lastAssistantMessageIsCompleteWithToolCalls(chat);

function Chat({ id }: { id: string }) {
  const onToolCall: ChatOnToolCallCallback<Message> = ({ toolCall: { toolName, toolCallId } }) => {
    if (toolName !== "clock") return;
    const output = Intl.DateTimeFormat().resolvedOptions().timeZone;
    void chat.addToolOutput({ tool: "clock", toolCallId, output });
  };

  const [turn, onTurn] = useState<ListedTask>();
  const chat = useChat<Message>({ id, transport, sendAutomaticallyWhen, onToolCall });
  useEffect(() => transport.follow(chat, { onTurn }), [chat.id]);
  const stop = () => transport.stop(chat.id);

  function edit({ id: messageId, parts }: Message) {
    const text = prompt("Your message", parts.find((part) => part.type === "text")?.text);
    if (text) void chat.sendMessage({ text, messageId });
  }

  return (
    <>
      {chat.messages.map((message) => (
        <article key={message.id} className={message.role}>
          <h2>{message.role === "user" ? "You" : "Assistant"}</h2>
          {message.parts.map((part, index) => (
            <Part key={index} part={part} respond={chat.addToolApprovalResponse} />
          ))}
          {message.role === "user" && (
            <button type="button" onClick={() => edit(message)}>
              Edit
            </button>
          )}
        </article>
      ))}
      <output>{turn?.statusText}</output>
      {chat.error && <p role="alert">{chat.error.message}</p>}
      <form action={(form) => void chat.sendMessage({ text: String(form.get("text")) })}>
        <input name="text" aria-label="Message" required autoComplete="off" />
        <button type="submit">Send</button>
        <button type="button" onClick={stop} disabled={turn?.ended !== false}>
          Stop
        </button>
        <button type="button" onClick={() => chat.regenerate()} disabled={!chat.messages.length}>
          Regenerate
        </button>
      </form>
    </>
  );
}

interface PartProps {
  part: Message["parts"][number];
  respond: ChatAddToolApproveResponseFunction;
}

function Part({ part, respond }: PartProps) {
  if (part.type === "text") return <p>{part.text}</p>;
  if (part.type === "data-weather") {
    return <p className="card">{`${part.data.city}: ${part.data.celsius} °C`}</p>;
  }
  if (!isToolUIPart(part)) return null;
  const call = `${getToolName(part)} ${JSON.stringify(part.input ?? {})}`;
  if (part.state !== "approval-requested") {
    return <p>{`${call}: ${part.output ?? part.errorText ?? part.state}`}</p>;
  }
  return (
    <p>
      {`${call}? `}
      {["Approve", "Deny"].map((label) => {
        const answer = { id: part.approval.id, approved: label === "Approve" };
        return (
          <button key={label} type="button" onClick={() => respond(answer)}>
            {label}
          </button>
        );
      })}
    </p>
  );
}

function Chats() {
  const [id, setId] = useState("Work");
  return (
    <>
      <select aria-label="Chat" value={id} onChange={(event) => setId(event.target.value)}>
        <option>Work</option>
        <option>Home</option>
      </select>
      <Chat id={id} />
    </>
  );
}

createRoot(document.querySelector("main") as Element).render(
  <StrictMode>
    <Chats />
  </StrictMode>,
);
