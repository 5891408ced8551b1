// Renders log lines. A program's output is always rendered as text, never as HTML.
import { useMemo } from "preact/hooks";
import { absolute } from "../../format";
import type { Block } from "./log-blocks";
import { type Line, markMatches, parseColors, type Piece } from "./log-text";

/** A line that berth inserts into the program's output. */
export interface Note {
  id: string;
  time: string;
  text: string;
}

interface LinesProps {
  blocks: Block[];
  /** Sorted oldest first. */
  notes: Note[];
  /** The search text in lowercase, or empty if there is no search. */
  search: string;
  /** The only level to show, or empty to show all lines. */
  level: string;
  /** The line index of the selected search match. */
  current: number | undefined;
}

/** Removes and returns the notes that belong before line, based on its time. It returns none if line has no time. */
function takeNotes(notes: Note[], line: Line | undefined): Note[] {
  if (!line?.time) return [];

  const lineTime = Date.parse(line.time);
  const isDue = ({ time }: Note) => Date.parse(time) <= lineTime;
  const firstLater = notes.findIndex((note) => !isDue(note));
  return notes.splice(0, firstLater < 0 ? notes.length : firstLater);
}

export function LogLines({ blocks, notes, current, ...rest }: LinesProps) {
  const remainingNotes = [...notes];

  // Pass each block only the notes and the selected match that fall inside it, so that changes to other blocks don't
  // re-render it.
  const shown = blocks.map((block) => {
    const lastTimedLine = block.lines.findLast(({ time }) => time);
    const blockNotes = takeNotes(remainingNotes, lastTimedLine);
    const hasCurrent = current !== undefined && current >= block.first && current < block.first + block.lines.length;
    return (
      <LogBlock
        key={block.first}
        block={block}
        notes={blockNotes}
        current={hasCurrent ? current : undefined}
        {...rest}
      />
    );
  });

  return (
    <>
      {shown}
      {remainingNotes.map(noteLine)}
    </>
  );
}

/** Renders a block of consecutive lines, with the notes inserted between them in time order. */
function LogBlock({ block, notes, search, level, current }: Omit<LinesProps, "blocks"> & { block: Block }) {
  const noteIds = notes.map(({ id }) => id).join();

  return useMemo(() => {
    const remainingNotes = [...notes];
    const rows = [];
    for (const [index, line] of block.lines.entries()) {
      if (remainingNotes.length) {
        const due = takeNotes(remainingNotes, line);
        rows.push(...due.map(noteLine));
      }
      if (level && line.level !== level) continue;

      const place = block.first + index;
      rows.push(<LogLine key={index} place={place} line={line} search={search} isCurrent={current === place} />);
    }
    return <div class={level ? undefined : "log-block"}>{rows}</div>;
  }, [block, noteIds, search, level, current]);
}

/** Shows the time of day, with the full date in a tooltip. */
function timeOf(time: string) {
  const text = time && absolute(time);
  return <i title={text}>{text.slice(-"hh:mm:ss".length)}</i>;
}

const noteLine = ({ id, time, text }: Note) => (
  <div key={id} class="log-line from-berth">
    <i />
    {timeOf(time)}
    <i>berth</i>
    <span>{text}</span>
  </div>
);

interface LogLineProps {
  /** The line's index among all lines received. */
  place: number;
  line: Line;
  search: string;
  isCurrent: boolean;
}

function LogLine({ place, line, search, isCurrent }: LogLineProps) {
  const pieces = markMatches(parseColors(line.text), search);
  const renderPiece = ({ text, style, isMatch }: Piece & { isMatch: boolean }) => {
    if (isMatch) return <mark class={isCurrent ? `current ${style}` : style}>{text}</mark>;
    if (style) return <span class={style}>{text}</span>;
    return text;
  };

  return (
    <div class={`log-line is-${line.level}`} id={`line-${place}`}>
      <i>{line.number}</i>
      {timeOf(line.time)}
      <i>{line.time && line.level}</i>
      <span>{pieces.map(renderPiece)}</span>
    </div>
  );
}
