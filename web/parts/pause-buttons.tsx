/**
 * "Pause" and "Resume" side by side. If they shared a place, somebody else's pause would turn a
 * click on "Pause" into a resume.
 */
export function PauseButtons({
  of,
  isPaused,
  pause,
  resume,
}: {
  /** What is paused, where a page has several such buttons. */
  readonly of?: string;
  readonly isPaused: boolean;
  readonly pause: () => void;
  readonly resume: () => void;
}) {
  return (
    <>
      <button type="button" aria-label={of && `Pause ${of}`} disabled={isPaused} onClick={pause}>
        Pause
      </button>
      <button
        type="button"
        class={isPaused ? "strong" : ""}
        aria-label={of && `Resume ${of}`}
        disabled={!isPaused}
        onClick={resume}
      >
        Resume
      </button>
    </>
  );
}
