// The queue, shown below the timeline. If there's enough space, each run is a line on the time axis, from when it was
// queued to when it's expected to start. Otherwise, the queue is a plain list.
import { withWorkspace } from "../../commands";
import { Avatar } from "../../components/badges";
import { Section } from "../../components/sections";
import { count, inLocalTime, span, when } from "../../format";
import { joinWaitingGangs, type WaitingJob } from "../../gangs";
import { sumOf } from "../../lists";
import type { QueueEntry } from "../../model";
import { color, isMe, youOr } from "../../people";
import { query, setQuery } from "../../router";
import { maxWaiting } from "./data";
import { FairShareOrder } from "./fair-share";
import { Name } from "./headline";
import { type Layout, xOf } from "./layout";
import { clamp } from "./span";
import { anotherWorkspace, entryHref, needsOf } from "./words";

/**
 * One line of the queue: a single job, or a whole job array, in which case runs is its number of queued tasks.
 * ranks is the number of queue entries that each job has. It's more than 1 for a gang, which runs on several nodes.
 */
type Line = WaitingJob & { runs: number };

/** How many lines from the front of the queue are shown. The user's own lines can bring the total up to twice this. */
const frontLines = 8;

/** Returns the lines to show, and how many runs they leave out. If isComplete is set, it returns every line. */
function linesOf(queue: QueueEntry[], isComplete: boolean) {
  const lines = new Map<string, Line>();
  joinWaitingGangs(queue).forEach((entry, at) => {
    const key = entry.array ? `${entry.workspace} ${entry.array}` : String(at);
    const line = lines.get(key) ?? { ...entry, runs: 0 };
    lines.set(key, { ...line, runs: line.runs + 1 });
  });

  let shown = [...lines.values()];
  if (!isComplete) {
    shown = shown.filter((line, at) => at < frontLines || isMe(line.user)).slice(0, 2 * frontLines);
  }

  const shownRuns = sumOf(shown, ({ runs, ranks }) => runs * ranks);
  return { shown, omittedRuns: queue.length - shownRuns };
}

function nameOf(line: Line) {
  if (line.hidden) return <span class="soft">{anotherWorkspace}</span>;
  return <Name to={entryHref(line)}>{line.runs > 1 ? line.array : line.name}</Name>;
}

function startOf({ starts_at: start }: Line, now: number) {
  if (!start) return "no estimate";
  return Date.parse(start) <= now ? "now" : `around ${when(start, now)}`;
}

function whyOf({ workspace, why, runs }: Line) {
  const reason = inLocalTime(withWorkspace(workspace, why));
  const others = runs > 1 ? `${count(runs - 1, "more run")} queued` : "";
  return [reason, others].filter(Boolean).join("; ");
}

function ownerAndNeedsOf(line: Line) {
  const owner = line.user && youOr(line.user);
  return [owner, needsOf(line)].filter(Boolean).join(", ");
}

/** Tells the user about queued runs that aren't shown. */
function More({ runs, queue }: { runs: number; queue: QueueEntry[] }) {
  const isTruncated = queue.length >= maxWaiting;
  if (runs === 0 && !isTruncated) return null;

  if (runs === 0) {
    return (
      <p class="small soft">
        Showing the first {maxWaiting} runs. To list them all: <code>berth queue -a</code>
      </p>
    );
  }

  return (
    <button type="button" class="quiet more" onClick={() => setQuery({ view: "table" })}>
      {isTruncated && "at least "}
      {count(runs, "more run")}
    </button>
  );
}

export function WaitingList({ queue, now, isComplete }: { queue: QueueEntry[]; now: number; isComplete: boolean }) {
  if (queue.length === 0) return null;

  const { shown, omittedRuns } = linesOf(queue, isComplete);
  return (
    <Section title="Queue" end={<FairShareOrder />} class="beside waiting-list">
      <ol>
        {shown.map((line, at) => (
          <li key={line.run || at}>
            <span class="soft">{line.position}</span>
            <Avatar user={line.user ?? ""} />
            <p>
              {nameOf(line)} <span class="soft">{ownerAndNeedsOf(line)}</span>
            </p>
            <b>{startOf(line, now)}</b>
            <small>{whyOf(line)}</small>
          </li>
        ))}
      </ol>
      <More runs={omittedRuns} queue={queue} />
    </Section>
  );
}

// Widths in pixels. Each line has a label on its left and the reason for the wait on its right.
const labelWidth = 330;
const labelGap = 14;
const reasonWidth = 380;

/** How far past the current time a line extends if the run has no estimated start, in pixels. */
const stubWidth = 24;

interface WaitingProps {
  queue: QueueEntry[];
  isByProject: boolean;
  layout: Layout;
  now: number;
}

/** Draws the queue as lines on the time axis, or falls back to a list if the text wouldn't fit around them. */
export function Waiting({ queue, layout, now, isByProject }: WaitingProps) {
  if (queue.length === 0) return null;

  const nowX = xOf(layout, now);
  const maxEndX = layout.width - reasonWidth;
  const isTooTight = nowX < labelWidth + 20 || nowX > maxEndX;
  if (isTooTight) return <WaitingList queue={queue} now={now} isComplete={false} />;

  const { shown, omittedRuns } = linesOf(queue, /* isComplete */ false);

  // The labels line up just to the left of the longest wait.
  const queuedX = (line: Line) => xOf(layout, Date.parse(line.since));
  const earliestX = Math.min(nowX, ...shown.map(queuedX));
  const labelEnd = Math.max(labelWidth, earliestX - labelGap);

  // If the user highlighted one person, everyone else's lines are gray. Queued runs have no project to highlight by.
  const only = isByProject ? "" : query("only");
  const colorOf = ({ user }: Line) => {
    if (only && only !== user) return "var(--line-strong)";
    if (isMe(user)) return "var(--accent)";
    return color(isByProject ? "" : user, "edge");
  };

  return (
    <Section title="Queue" end={<FairShareOrder />} class="beside waiting-lines">
      <ol>
        {shown.map((line, at) => {
          // A line stops short of the expected start if that's unknown or would leave no space for the reason.
          const lineLeft = clamp(queuedX(line), labelEnd + labelGap, nowX);
          const startX = line.starts_at ? Math.max(nowX, xOf(layout, Date.parse(line.starts_at))) : Infinity;
          const lineRight = line.starts_at ? Math.min(startX, maxEndX) : nowX + stubWidth;
          const reachesStart = lineRight === startX;

          return (
            <li key={line.run || at} class={isMe(line.user) ? "own" : undefined} style={{ "--c": colorOf(line) }}>
              <span class="label" style={{ marginLeft: `${labelEnd - labelWidth}px`, width: `${labelWidth}px` }}>
                <span class="soft">{line.position}</span>
                <span title={line.user}>{line.user && youOr(line.user)}</span>
                <span title={line.name}>{nameOf(line)}</span>
                <span class="soft right">{needsOf(line)}</span>
              </span>
              <i
                class={reachesStart ? "wait ends fades" : "wait fades"}
                title={`Queued for ${span(now - Date.parse(line.since))}`}
                style={{ marginLeft: `${lineLeft - labelEnd}px`, width: `${lineRight - lineLeft}px` }}
              />
              <p title={whyOf(line)}>
                <b>{startOf(line, now)}</b> <span class="soft">{whyOf(line)}</span>
              </p>
            </li>
          );
        })}
      </ol>
      <div style={{ marginLeft: `${labelEnd - labelWidth}px` }}>
        <More runs={omittedRuns} queue={queue} />
      </div>
    </Section>
  );
}
