// The waiting runs in their order, below the timeline. If there is room, each run is a line on the time axis, from the beginning of its
// wait to its expected start. Otherwise the runs are a list.
import { withWorkspace } from "../../commands";
import { Avatar } from "../../components/badges";
import { Section } from "../../components/sections";
import { count, inLocalTime, span, when } from "../../format";
import { joinWaitingGangs, type WaitingJob } from "../../gangs";
import type { QueueEntry } from "../../model";
import { colour, isMe, youOr } from "../../people";
import { query, setQuery } from "../../router";
import { mostWaiting } from "./data";
import { Turns } from "./fair-share";
import { Name } from "./headline";
import { type Layout, xOf } from "./layout";
import { clamp } from "./span";
import { anotherWorkspace, entryHref, needsOf } from "./words";

/** A waiting run or gang, or the first of the tasks of an array, which stands for all members. */
type Line = WaitingJob & { runs: number };

const mostLines = 8;

/** Returns the first lines and the user's own lines, or all lines, and the number of runs that these lines leave out. */
function linesOf(queue: QueueEntry[], isComplete: boolean) {
  const lines = new Map<string, Line>();
  joinWaitingGangs(queue).forEach((entry, at) => {
    const key = entry.array ? `${entry.workspace} ${entry.array}` : String(at);
    const line = lines.get(key) ?? { ...entry, runs: 0 };
    lines.set(key, { ...line, runs: line.runs + 1 });
  });
  const all = [...lines.values()];
  const shown = isComplete ? all : all.filter((line, at) => at < mostLines || isMe(line.user)).slice(0, 2 * mostLines);
  return { shown, more: queue.length - shown.reduce((sum, { runs, ranks }) => sum + runs * ranks, 0) };
}

const nameOf = (line: Line) =>
  line.hidden ? <span class="soft">{anotherWorkspace}</span> : <Name to={entryHref(line)}>{line.runs > 1 ? line.array : line.name}</Name>;
const startOf = ({ starts_at: start }: Line, now: number) =>
  !start ? "no estimate" : Date.parse(start) <= now ? "now" : `around ${when(start, now)}`;

function whyOf({ workspace, why, runs }: Line) {
  return [inLocalTime(withWorkspace(workspace, why)), runs > 1 && `${count(runs - 1, "more run")} queued`].filter(Boolean).join("; ");
}

function More({ runs, queue }: { runs: number; queue: QueueEntry[] }) {
  const isCut = queue.length >= mostWaiting;
  if (runs === 0)
    return isCut ? (
      <p class="small soft">
        Showing the first {mostWaiting} runs. To list them all: <code>berth queue -a</code>
      </p>
    ) : null;
  return (
    <button type="button" class="quiet more" onClick={() => setQuery({ view: "table" })}>
      {isCut && "at least "}
      {count(runs, "more run")}
    </button>
  );
}

export function WaitingList({ queue, now, isComplete }: { queue: QueueEntry[]; now: number; isComplete: boolean }) {
  if (queue.length === 0) return null;
  const { shown, more } = linesOf(queue, isComplete);
  return (
    <Section title="Queue" end={<Turns />} class="beside waiting-list">
      <ol>
        {shown.map((line, at) => (
          <li key={line.run || at}>
            <span class="soft">{line.position}</span>
            <Avatar user={line.user ?? ""} />
            <p>
              {nameOf(line)} <span class="soft">{[line.user && youOr(line.user), needsOf(line)].filter(Boolean).join(", ")}</span>
            </p>
            <b>{startOf(line, now)}</b>
            <small>{whyOf(line)}</small>
          </li>
        ))}
      </ol>
      <More runs={more} queue={queue} />
    </Section>
  );
}

/** The widths of the texts before and after the line of a wait, in px. */
const [labelWidth, reasonWidth] = [330, 380];

export function Waiting({ queue, layout, now, isByProject }: { queue: QueueEntry[]; isByProject: boolean; layout: Layout; now: number }) {
  const nowX = xOf(layout, now);
  if (queue.length === 0) return null;
  if (nowX < labelWidth + 20 || nowX > layout.width - reasonWidth) return <WaitingList queue={queue} now={now} isComplete={false} />;
  const { shown, more } = linesOf(queue, false);
  const labelEnd = Math.max(labelWidth, Math.min(nowX, ...shown.map(({ since }) => xOf(layout, Date.parse(since)))) - 14);
  const only = isByProject ? "" : query("only");
  return (
    <Section title="Queue" end={<Turns />} class="beside waiting-lines">
      <ol>
        {shown.map((line, at) => {
          const since = clamp(xOf(layout, Date.parse(line.since)), labelEnd + 14, nowX);
          const start = line.starts_at ? Math.max(nowX, xOf(layout, Date.parse(line.starts_at))) : Infinity;
          const end = start === Infinity ? nowX + 24 : Math.min(start, layout.width - reasonWidth);
          const isFaded = !!only && only !== line.user;
          return (
            <li
              key={line.run || at}
              class={isMe(line.user) ? "own" : undefined}
              style={{
                "--c": isFaded ? "var(--line-strong)" : isMe(line.user) ? "var(--accent)" : colour(isByProject ? "" : line.user, "edge"),
              }}
            >
              <span class="label" style={{ marginLeft: `${labelEnd - labelWidth}px`, width: `${labelWidth}px` }}>
                <span class="soft">{line.position}</span>
                <span title={line.user}>{line.user && youOr(line.user)}</span>
                <span title={line.name}>{nameOf(line)}</span>
                <span class="soft right">{needsOf(line)}</span>
              </span>
              <i
                class={end === start ? "wait ends fades" : "wait fades"}
                title={`Queued for ${span(now - Date.parse(line.since))}`}
                style={{ marginLeft: `${since - labelEnd}px`, width: `${end - since}px` }}
              />
              <p title={whyOf(line)}>
                <b>{startOf(line, now)}</b> <span class="soft">{whyOf(line)}</span>
              </p>
            </li>
          );
        })}
      </ol>
      <div style={{ marginLeft: `${labelEnd - labelWidth}px` }}>
        <More runs={more} queue={queue} />
      </div>
    </Section>
  );
}
