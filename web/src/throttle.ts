// Combines calls that come in quick succession into one.

const minDelayMs = 200;
const maxDelayMs = 30_000;

/** Each delay is the duration of the previous run times this factor, so that slow work runs less often. */
const delayFactor = 10;

/**
 * Returns a function that calls run after a delay. All calls during the delay result in a single run, and a call
 * during a run schedules another one. The longer a run takes, the longer the next delay.
 */
export function throttled(run: () => Promise<void>): () => void {
  let busy = false; // a run is scheduled or in progress
  let requested = false; // there has been a call since the last run started
  let delay = minDelayMs;

  const start = async () => {
    requested = false;
    const startedAt = performance.now();

    try {
      await run();
    } finally {
      const elapsed = performance.now() - startedAt;
      delay = Math.min(maxDelayMs, Math.max(minDelayMs, delayFactor * elapsed));

      busy = false;
      if (requested) schedule();
    }
  };

  const schedule = () => {
    requested = true;
    if (busy) return;

    busy = true;
    setTimeout(start, delay);
  };

  return schedule;
}
