import { useAnswer } from "../answers.ts";
import { shortId } from "../ids.ts";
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
            {findings.map(({ level, check, message, causedBy, advice }) => (
              <li key={`${check} ${message}`} class={level}>
                <span class="level state">{level}</span>
                <strong>{check}</strong>
                <span>
                  {causedBy && "↳ "}
                  {shortId(message)}
                  {advice && <em>{advice}</em>}
                </span>
              </li>
            ))}
          </ul>
        )}
      </Answer>
    </>
  );
}
