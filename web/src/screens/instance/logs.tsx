// The Logs tab: a run's live output mixed with berth's own events, with a search and a level filter. A run is one
// start of an instance, so a restart creates a new run.
import { useSignal } from "@preact/signals";
import { useEffect, useMemo, useRef } from "preact/hooks";
import type { ApiError } from "../../api";
import { Segments } from "../../components/controls";
import { Empty, Failure } from "../../components/placeholders";
import type { Instance } from "../../model";
import { setQuery } from "../../router";
import { describeEvent, useEvents } from "./events";
import { useFollowedScroll } from "./followed-scroll";
import { type Block, append, countLevels, findMatches } from "./log-blocks";
import { LogLines, type Note } from "./log-lines";
import { followLog } from "./log-stream";
import type { Line } from "./log-text";
import { LogSearch, RunChoice } from "./log-tools";
import { type TabProps, useTabQuery } from "./tab";

interface RunLogProps extends TabProps {
  run: string;
  search: string;
  /** The only level to show, or empty to show all lines. */
  level: string;
}

/** The tab's contents. They stay mounted while hidden, so that the user comes back to the same lines. */
export function Logs({ instance, isShown }: TabProps) {
  const readQuery = useTabQuery(isShown);
  const chosenRun = readQuery("run");
  const run = chosenRun || instance.run;
  if (!run) return <Empty>No logs yet. Output will appear here once {instance.name} starts.</Empty>;

  // The key makes choosing another run start with an empty log. A restart changes run but not chosenRun, so it keeps
  // the lines that are already shown.
  return (
    <RunLog
      key={chosenRun}
      instance={instance}
      run={run}
      search={readQuery("find")}
      level={readQuery("level")}
      isShown={isShown}
    />
  );
}

/**
 * Shows a run's output. When the instance restarts, the new run's output is added below, so that the lines being read
 * don't move.
 */
function RunLog({ instance, run, search, level, isShown }: RunLogProps) {
  const blocks = useSignal<Block[]>([]);
  const view = useFollowedScroll(blocks.value, isShown);
  const addLines = (lines: Line[]) => {
    blocks.value = append(blocks.value, lines, view.isAtEnd.peek());
  };
  const { error, isActive } = useOutput(instance, run, addLines);

  // The start of the log is missing if old blocks were dropped, or if the server only sent the tail.
  const firstBlock = blocks.value[0];
  const isTruncated = !!firstBlock && (firstBlock.first > 0 || (firstBlock.lines[0].number ?? 1) > 1);
  const truncatedAt = isTruncated ? firstBlock.lines[0].time : "";
  const notes = useNotes(instance, run, truncatedAt);
  const counts = useMemo(() => countLevels(blocks.value), [blocks.value]);
  const isLevelEmpty = (level === "warning" || level === "error") && !counts[level];

  const matches = useMemo(() => findMatches(blocks.value, search, level), [blocks.value, search, level]);
  const current = useSignal<number | undefined>(undefined); // the line index of the selected match
  useEffect(() => {
    current.value = undefined;
  }, [search]);

  // position is the selected match's index in matches, or -1 if there is none. Stepping wraps around at both ends.
  // With nothing selected, stepping back goes to the last match.
  const position = current.value === undefined ? -1 : matches.indexOf(current.value);
  const stepToMatch = (step: number) => {
    const next = position < 0 && step < 0 ? matches.length - 1 : position + step;
    current.value = matches.at(next % matches.length);
    view.toLine(document.getElementById(`line-${current.value}`));
  };

  const levels = [
    ["", "All"],
    ["warning", `Warnings ${counts.warning}`],
    ["error", `Errors ${counts.error}`],
  ] as const;
  const downloadAddress = `/berth/v1/instances/${instance.id}/logs?run=${run}`;

  return (
    <>
      <div class="tools plain log-tools">
        <LogSearch search={search} matches={matches.length} position={position} onStep={stepToMatch} />
        <div class="end">
          <RunChoice instance={instance} run={run} />
          <Segments<string>
            label="Level"
            options={levels}
            value={level}
            onChange={(value) => setQuery({ level: value })}
          />
          <a class="button small" download={`${instance.name}.log`} href={downloadAddress}>
            Download
          </a>
        </div>
      </div>
      <Failure error={error} />
      <div class="log-frame">
        <div class="log" ref={view.box} tabIndex={0} role="region" aria-label={`Logs for ${instance.name}`}>
          <div>
            {isTruncated && (
              <p>Download the log to see earlier lines. Search and filters only cover the lines shown.</p>
            )}
            <LogLines
              blocks={blocks.value}
              notes={level ? [] : notes}
              search={search.toLowerCase()}
              level={level}
              current={current.value}
            />
            {!firstBlock && !error && <p>{isActive ? "Waiting for output…" : "This run produced no output"}</p>}
            {firstBlock && isLevelEmpty && <p>No {level}s found</p>}
          </div>
        </div>
        {!view.isAtEnd.value && (
          <button type="button" class="newest" onClick={view.toEnd}>
            ↓ Jump to latest
          </button>
        )}
      </div>
    </>
  );
}

/**
 * Returns the events of every run shown so far, as notes to insert between the log lines. If since is set, events
 * before that time are left out.
 */
function useNotes(instance: Instance, run: string, since: string): Note[] {
  const events = useEvents(instance).value.value;
  const shownRuns = useRef(new Set<string | undefined>()).current;
  shownRuns.add(run);

  return useMemo(() => {
    const runEvents = (events ?? []).filter((event) => shownRuns.has(event.run) && event.type.startsWith("run."));
    const isBeforeSince = (at: string) => since !== "" && Date.parse(at) < Date.parse(since);
    return runEvents
      .filter((event) => !isBeforeSince(event.at))
      .map((event) => ({ id: event.id, time: event.at, text: describeEvent(event, instance) }));
  }, [events, run, since]);
}

const phasesWithoutContainer = ["pending", "assigned", "pulling"];

/**
 * Returns the run to stream. That's normally run, but a new run has no output until it has a container. Until then,
 * it's the run that was returned before, or "" if there was none.
 */
function useRunToStream(instance: Instance, run: string): string {
  const runToStream = useRef("");
  const awaitsContainer = run === instance.run && phasesWithoutContainer.includes(instance.latest_run?.phase ?? "");
  if (!awaitsContainer) runToStream.current = run;
  return runToStream.current;
}

/**
 * Streams a run's output to the add callback. When run changes, it adds a separator and streams the new run.
 * In the result, isActive says whether the run can still produce output.
 */
function useOutput(instance: Instance, run: string, add: (lines: Line[]) => void) {
  const error = useSignal<ApiError | undefined>(undefined);

  // This is a ref so that a stream opened by an earlier render sees the current value.
  const isActive = useRef(false);
  isActive.current = run === instance.run && ["RUNNING", "PENDING"].includes(instance.status);

  const runToStream = useRunToStream(instance, run);
  const hasStreamedBefore = useRef(false);

  useEffect(() => {
    if (!runToStream) return;

    if (hasStreamedBefore.current) {
      // "\x1b[2m" dims the separator.
      add([{ time: "", level: "info", text: `\x1b[2m── ${instance.name} restarted ──` }]);
    }
    hasStreamedBefore.current = true;

    return followLog({
      instance: instance.id,
      run: runToStream,
      onLines: add,
      onError: (problem) => {
        // The page already shows a notice when the connection is lost.
        error.value = problem?.code === "unreachable" ? undefined : problem;
      },
      isActive: () => isActive.current,
    });
  }, [runToStream]);

  return { error: error.value, isActive: isActive.current };
}
