// The output of a run: live, with berth's own lines, a search and a filter.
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
  /** The only level to show; empty: all lines. */
  level: string;
}

/** The tab stays open, so that a reader who looks at another tab finds the same lines again. */
export function Logs({ instance, isShown }: TabProps) {
  const read = useTabQuery(isShown);
  const chosen = read("run");
  const run = chosen || instance.run;
  if (!run) return <Empty>No logs yet. Output will appear here once {instance.name} starts.</Empty>;
  return <RunLog key={chosen} instance={instance} run={run} search={read("find")} level={read("level")} isShown={isShown} />;
}

/**
 * Shows the output of a run. The output of a new run of the instance follows below, so that nothing moves
 * that somebody reads.
 */
function RunLog({ instance, run, search, level, isShown }: RunLogProps) {
  const blocks = useSignal<Block[]>([]);
  const view = useFollowedScroll(blocks.value, isShown);
  const { error, isActive } = useOutput(instance, run, (lines) => (blocks.value = append(blocks.value, lines, view.isAtEnd.peek())));
  const first = blocks.value[0];
  const isCut = !!first && (first.first > 0 || (first.lines[0].number ?? 1) > 1);
  const notes = useNotes(instance, run, isCut ? first.lines[0].time : "");
  const counts = useMemo(() => countLevels(blocks.value), [blocks.value]);

  const matches = useMemo(() => findMatches(blocks.value, search, level), [blocks.value, search, level]);
  const current = useSignal<number | undefined>(undefined); // the place of the line
  useEffect(() => void (current.value = undefined), [search]);
  const position = current.value === undefined ? -1 : matches.indexOf(current.value);
  const show = (step: number) => {
    const next = position < 0 && step < 0 ? matches.length - 1 : position + step;
    current.value = matches.at(next % matches.length);
    view.toLine(document.getElementById(`line-${current.value}`));
  };

  const levels = [
    ["", "All"],
    ["warning", `Warnings ${counts.warning}`],
    ["error", `Errors ${counts.error}`],
  ] as const;
  return (
    <>
      <div class="tools plain log-tools">
        <LogSearch search={search} matches={matches.length} position={position} onStep={show} />
        <div class="end">
          <RunChoice instance={instance} run={run} />
          <Segments<string> label="Level" options={levels} value={level} onChange={(value) => setQuery({ level: value })} />
          <a class="button small" download={`${instance.name}.log`} href={`/berth/v1/instances/${instance.id}/logs?run=${run}`}>
            Download
          </a>
        </div>
      </div>
      <Failure error={error} />
      <div class="log-frame">
        <div class="log" ref={view.box} tabIndex={0} role="region" aria-label={`Logs for ${instance.name}`}>
          <div>
            {isCut && <p>Download the log to see earlier lines. Search and filters only cover the lines shown.</p>}
            <LogLines
              blocks={blocks.value}
              notes={level ? [] : notes}
              search={search.toLowerCase()}
              level={level}
              current={current.value}
            />
            {!first && !error && (
              <p>{isActive ? "Waiting for output…" : "This run produced no output"}</p>
            )}
            {first && (level === "warning" || level === "error") && !counts[level] && (
              <p>No {level}s found</p>
            )}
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

/** Returns berth's own lines: the events of the runs that the log has shown, from a time on. */
function useNotes(instance: Instance, run: string, since: string): Note[] {
  const events = useEvents(instance).value.value;
  const runs = useRef(new Set<string | undefined>()).current.add(run);
  return useMemo(
    () =>
      (events ?? [])
        .filter((event) => runs.has(event.run) && event.type.startsWith("run.") && !(Date.parse(event.at) < Date.parse(since)))
        .map((event) => ({ id: event.id, time: event.at, text: describeEvent(event, instance) })),
    [events, run, since],
  );
}

const phasesWithoutContainer = ["pending", "assigned", "pulling"];

/** Reads the output of a run, and then of each new run of the instance. */
function useOutput(instance: Instance, run: string, add: (lines: Line[]) => void) {
  const error = useSignal<ApiError | undefined>(undefined);
  const isLatest = run === instance.run;
  const isActive = useRef(false);
  isActive.current = isLatest && ["RUNNING", "PENDING"].includes(instance.status);
  const started = useRef(""); // the latest run that has a container
  const earlier = useRef("");
  if (!isLatest || !phasesWithoutContainer.includes(instance.latest_run?.phase ?? "")) started.current = run;
  useEffect(() => {
    if (!started.current) return;
    if (earlier.current) add([{ time: "", level: "info", text: `\x1b[2m── ${instance.name} restarted ──` }]);
    earlier.current = started.current;
    return followLog({
      instance: instance.id,
      run: started.current,
      onLines: add,
      onError: (problem) => (error.value = problem?.code === "unreachable" ? undefined : problem), // the page has a notice about lost connections
      isActive: () => isActive.current,
    });
  }, [started.current]);
  return { error: error.value, isActive: isActive.current };
}
