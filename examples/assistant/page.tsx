/** The page. Open `/?tenant=globex` to be another tenant. */
import { useChat } from "@ai-sdk/react";
import {
  type ChatAddToolApproveResponseFunction,
  getToolName,
  isToolUIPart,
  lastAssistantMessageIsCompleteWithApprovalResponses,
  type UIMessage,
} from "ai";
import { DurableChatTransport, type ListedTask } from "etask/client";
import { StrictMode, useEffect, useState } from "react";
import { createRoot } from "react-dom/client";

const headers = { "x-tenant": new URLSearchParams(location.search).get("tenant") ?? "acme" };
const transport = new DurableChatTransport({ api: "/chat", headers });

function Chat({ id }: { id: string }) {
  const [turn, onTurn] = useState<ListedTask>();
  const sendAutomaticallyWhen = lastAssistantMessageIsCompleteWithApprovalResponses;
  const chat = useChat({ id, transport, sendAutomaticallyWhen });
  useEffect(() => transport.follow(chat, { onTurn }), [chat.id]);
  const stop = () => transport.stop(chat.id);

  return (
    <>
      {chat.messages.map(({ id, role, parts }) => (
        <article key={id} className={role}>
          <h2>{role === "user" ? "You" : "Assistant"}</h2>
          {parts.map((part, index) => (
            <Part key={index} part={part} respond={chat.addToolApprovalResponse} />
          ))}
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
  part: UIMessage["parts"][number];
  respond: ChatAddToolApproveResponseFunction;
}

function Part({ part, respond }: PartProps) {
  if (part.type === "text") return <p>{part.text}</p>;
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
