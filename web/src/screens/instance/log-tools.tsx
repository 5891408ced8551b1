// The controls above a log: the search box and the run picker.
import { readRuns } from "../../data";
import { count, when } from "../../format";
import { useResource } from "../../live";
import type { Instance } from "../../model";
import { setQuery } from "../../router";

interface SearchProps {
  search: string;
  /** The number of matches. */
  matches: number;
  /** The index of the selected match, or -1 if none is selected. */
  position: number;
  /** Called with 1 to select the next match, or -1 for the previous one. */
  onStep: (step: number) => void;
}

function describeMatches(matches: number, position: number): string {
  if (!matches) return "No matches";

  const selected = position < 0 ? "" : `${position + 1} of `;
  return selected + count(matches, "match", "matches");
}

export function LogSearch({ search, matches, position, onStep }: SearchProps) {
  const keyDown = (event: KeyboardEvent) => {
    if (event.key === "Enter" && matches) onStep(event.shiftKey ? -1 : 1);
    if (event.key === "Escape") setQuery({ find: "" });
  };

  return (
    <>
      <input
        type="search"
        aria-label="Search logs"
        placeholder="Search logs"
        value={search}
        onInput={(event) => setQuery({ find: event.currentTarget.value })}
        onKeyDown={keyDown}
      />
      {search && (
        <>
          <small role="status">{describeMatches(matches, position)}</small>
          <button
            type="button"
            class="small icon"
            aria-label="Previous match"
            onClick={() => onStep(-1)}
            disabled={!matches}
          >
            ↑
          </button>
          <button
            type="button"
            class="small icon"
            aria-label="Next match"
            onClick={() => onStep(1)}
            disabled={!matches}
          >
            ↓
          </button>
        </>
      )}
    </>
  );
}

/** Lets the user choose which run's log to show. It's hidden unless the instance has run more than once. */
export function RunChoice({ instance, run }: { instance: Instance; run: string }) {
  const runs = useResource(() => readRuns(instance.id), [instance.id, instance.run]);
  const list = runs.value.value?.toReversed() ?? [];
  if (list.length < 2) return null;

  // Keep the latest run's ID out of the URL, so that the log switches to the new run after a restart.
  const select = (id: string) => setQuery({ run: id === instance.run ? "" : id });

  return (
    <select aria-label="Run" value={run} onChange={(event) => select(event.currentTarget.value)}>
      {list.map(({ id, attempt, times }) => (
        <option key={id} value={id}>
          Run {attempt}, {when(times?.created)}
        </option>
      ))}
    </select>
  );
}
