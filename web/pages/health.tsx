import { useAnswer } from "../answers.ts";
import { shortId } from "../ids.ts";
import { AdvisedCommand, NextStep } from "../parts/advice.tsx";
import { Answer, Heading } from "../parts/basics.tsx";

/** The findings of the doctor. */
export function HealthPage() {
  const health = useAnswer("health", {});
  return (
    <>
      <Heading>Health</Heading>
      <Answer of={health}>
        {({ findings }) => (
          <ul class="findings">
            {findings.map(({ level, check, message, details = [], causedBy, ...advice }) => (
              <li key={`${check} ${message}`} class={level}>
                <span class="level state">{level}</span>
                <strong>{check}</strong>
                <div>
                  {causedBy && "↳ "}
                  {shortId(
                    [message, ...details.filter((one) => !message.includes(one))].join(". "),
                  )}
                  <NextStep of={advice} />
                  <AdvisedCommand of={advice} />
                </div>
              </li>
            ))}
          </ul>
        )}
      </Answer>
    </>
  );
}
