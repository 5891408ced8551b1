// The lines of a log as elements of the page. Text of programs is only ever text.
import { useMemo } from "preact/hooks";
import { absolute } from "../../format";
import type { Block } from "./log-blocks";
import { type Line, markMatches, parseColours } from "./log-text";

/** A line that berth adds to the output of the program. */
export interface Note {
  id: string;
  time: string;
  text: string;
}

interface LinesProps {
  blocks: Block[];
  /** The oldest first. */
  notes: Note[];
  /** In lower case; empty: no search. */
  search: string;
  /** The only level to show; empty: all lines. */
  level: string;
  /** The place of the selected match. */
  current: number | undefined;
}

/** Removes the notes up to the time of a line from a list, and returns these notes. */
function takeNotes(notes: Note[], line: Line | undefined): Note[] {
  const later = notes.findIndex(({ time }) => !(Date.parse(time) <= Date.parse(line?.time ?? "")));
  return notes.splice(0, later < 0 ? notes.length : later);
}

export function LogLines({ blocks, notes, current, ...rest }: LinesProps) {
  const left = [...notes];
  const shown = blocks.map((block) => {
    const isInside = current !== undefined && current >= block.first && current < block.first + block.lines.length;
    return (
      <LogBlock
        key={block.first}
        block={block}
        notes={takeNotes(
          left,
          block.lines.findLast(({ time }) => time),
        )}
        current={isInside ? current : undefined}
        {...rest}
      />
    );
  });
  return (
    <>
      {shown}
      {left.map(noteLine)}
    </>
  );
}

function LogBlock({ block, notes, search, level, current }: Omit<LinesProps, "blocks"> & { block: Block }) {
  return useMemo(() => {
    const left = [...notes];
    return (
      <div class={level ? undefined : "log-block"}>
        {block.lines.flatMap((line, at) => [
          ...(left.length ? takeNotes(left, line).map(noteLine) : []),
          ...(level && line.level !== level
            ? []
            : [<LogLine key={at} place={block.first + at} line={line} search={search} isCurrent={current === block.first + at} />]),
        ])}
      </div>
    );
  }, [block, notes.map(({ id }) => id).join(), search, level, current]);
}

function timeOf(time: string) {
  const text = time && absolute(time);
  return <i title={text}>{text.slice(-8)}</i>;
}

const noteLine = ({ id, time, text }: Note) => (
  <div key={id} class="log-line from-berth">
    <i />
    {timeOf(time)}
    <i>berth</i>
    <span>{text}</span>
  </div>
);

function LogLine({ place, line, search, isCurrent }: { place: number; line: Line; search: string; isCurrent: boolean }) {
  return (
    <div class={`log-line is-${line.level}`} id={`line-${place}`}>
      <i>{line.number}</i>
      {timeOf(line.time)}
      <i>{line.time && line.level}</i>
      <span>
        {markMatches(parseColours(line.text), search).map(({ text, style, isMatch }) =>
          isMatch ? <mark class={isCurrent ? `current ${style}` : style}>{text}</mark> : style ? <span class={style}>{text}</span> : text,
        )}
      </span>
    </div>
  );
}
