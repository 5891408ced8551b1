// A table that stays fast with thousands of rows, because it only renders the visible ones.
import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { useEffect, useLayoutEffect, useMemo, useRef } from "preact/hooks";
import { query, setQuery } from "../router";

export interface Column<T> {
  title: string;
  cell: (row: T) => ComponentChildren;
  /** Returns the value to sort a row by. If it's omitted, the column isn't sortable. */
  sort?: (row: T) => string | number;
  /** Decides which columns narrow screens hide: 1 is always shown, 2 needs a tablet, and 3 needs a wide window. */
  priority?: 1 | 2 | 3;
  align?: "right";
  /** Whether the title is only for screen readers. */
  isTitleHidden?: boolean;
  /** A CSS width, such as "20%". Columns without one share the remaining space. */
  width?: string;
}

interface TableProps<T> {
  label: string;
  rows: T[];
  columns: Column<T>[];
  idOf: (row: T) => string;
}

const rowHeight = 48; // in pixels
const spareRows = 10; // rendered above and below the visible ones

type BodyRef = { current: HTMLTableSectionElement | null };

/** Returns how many pixels of the table's body are scrolled out of view. It's negative if the body starts in view. */
const scrolledPast = (body: BodyRef) => -(body.current?.getBoundingClientRect().top ?? 0);

/**
 * A sortable table. The sort order is kept in the URL (?sort=name or ?sort=-name). New data never moves the rows
 * that the user is looking at.
 */
export function Table<T>({ label, rows, columns, idOf }: TableProps<T>) {
  const body = useRef<HTMLTableSectionElement>(null);

  // The range of rows to render. The effect below updates it on every scroll and resize.
  const firstRow = useSignal(0);
  const renderCount = useSignal(50);
  const sorted = useMemo(() => sortRows(rows, columns), [rows, columns, query("sort")]);

  // A filter may have shortened the list, so keep the rendered range within it.
  const start = Math.max(0, Math.min(firstRow.value, sorted.length - renderCount.value));
  const shown = sorted.slice(start, start + renderCount.value);

  // Track which rows are in view.
  useEffect(() => {
    const measure = () => {
      const firstVisible = Math.floor(scrolledPast(body) / rowHeight);
      firstRow.value = Math.max(0, firstVisible - spareRows);
      renderCount.value = Math.ceil(innerHeight / rowHeight) + 2 * spareRows;
    };

    measure();
    addEventListener("scroll", measure, { passive: true });
    addEventListener("resize", measure);
    return () => {
      removeEventListener("scroll", measure);
      removeEventListener("resize", measure);
    };
  }, []);

  useStableScroll(body, sorted, idOf);

  // ARIA counts rows from 1, and includes the header row.
  const rowCount = sorted.length + 1;
  const firstRowIndex = start + 2;
  const hasWidths = columns.some(({ width }) => width);

  return (
    <table class={hasWidths ? "rows fixed" : "rows"} aria-label={label} aria-rowcount={rowCount}>
      <thead>
        <tr>
          {columns.map((column) => (
            <Title key={column.title} column={column} />
          ))}
        </tr>
      </thead>
      <tbody ref={body}>
        <Spacer rows={start} />
        {shown.map((row, index) => (
          <tr key={idOf(row)} aria-rowindex={firstRowIndex + index}>
            {columns.map((column) => (
              <td key={column.title} class={classOf(column)}>
                {column.cell(row)}
              </td>
            ))}
          </tr>
        ))}
        <Spacer rows={sorted.length - start - shown.length} />
      </tbody>
    </table>
  );
}

const classOf = <T,>(column: Column<T>) => `p${column.priority ?? 1} ${column.align ?? ""}`;

/** Takes up the height of rows that aren't rendered. */
function Spacer({ rows }: { rows: number }) {
  if (rows <= 0) return null;
  return <tr aria-hidden="true" style={{ height: `${rows * rowHeight}px` }} />;
}

const arrows = { ascending: " ↑", descending: " ↓", none: "" };

/** A column's header cell. If the column is sortable, a click sorts by it or reverses the direction. */
function Title<T>({ column }: { column: Column<T> }) {
  const order = sortOrder();
  const style = { width: column.width };

  if (!column.sort) {
    return (
      <th class={classOf(column)} style={style}>
        <span class={column.isTitleHidden ? "hidden-text" : undefined}>{column.title}</span>
      </th>
    );
  }

  const direction = order.title === column.title ? order.direction : "none";
  const nextSort = direction === "ascending" ? `-${column.title}` : column.title;
  return (
    <th class={classOf(column)} style={style} aria-sort={direction}>
      <button type="button" onClick={() => setQuery({ sort: nextSort })}>
        {column.title}
        <span aria-hidden="true">{arrows[direction]}</span>
      </button>
    </th>
  );
}

/** Reads the sort column's title and the direction from the URL. */
function sortOrder(): { title: string; direction: "ascending" | "descending" } {
  const sort = query("sort");
  if (sort.startsWith("-")) return { title: sort.slice(1), direction: "descending" };
  return { title: sort, direction: "ascending" };
}

const collator = new Intl.Collator("en", { numeric: true }); // sorts run-2 before run-10

function compareKeys(a: string | number, b: string | number): number {
  return typeof a === "string" ? collator.compare(a, String(b)) : a - Number(b);
}

function sortRows<T>(rows: T[], columns: Column<T>[]): T[] {
  const { title, direction } = sortOrder();
  const keyOf = columns.find((column) => column.title === title)?.sort;
  if (!keyOf) return rows;

  const keyed = rows.map((row) => ({ row, key: keyOf(row) }));
  keyed.sort((a, b) => compareKeys(a.key, b.key));
  if (direction === "descending") keyed.reverse();

  return keyed.map(({ row }) => row);
}

/** How many of the visible rows useStableScroll tracks. */
const anchorRows = 3;

/**
 * Keeps the visible rows in place when rows above them are added or removed. It scrolls by the median shift of the
 * first three visible rows, so that the page doesn't follow a single row that moves, such as a job that finished.
 */
function useStableScroll<T>(body: BodyRef, rows: T[], idOf: (row: T) => string) {
  // The IDs of the first visible rows, the index where they start, and the sort order when they were recorded.
  const anchor = useRef<{ ids: string[]; index: number; order: string } | undefined>(undefined);

  // When the rows change, scroll by as much as the recorded rows have moved.
  useLayoutEffect(() => {
    const scrolled = scrolledPast(body);
    const before = anchor.current;
    if (!before || scrolled <= 0 || before.order !== query("sort")) return;

    const shifts = before.ids.flatMap((id, offset) => {
      const oldIndex = before.index + offset;
      const newIndex = rows.findIndex((row) => idOf(row) === id);
      return newIndex < 0 ? [] : newIndex - oldIndex;
    });
    shifts.sort((a, b) => a - b);

    const median = shifts[Math.floor(shifts.length / 2)];
    if (median) scrollBy({ top: median * rowHeight, behavior: "instant" });
  }, [rows]);

  // Record the first visible rows after each change and each scroll.
  useEffect(() => {
    const remember = () => {
      const index = Math.max(0, Math.floor(scrolledPast(body) / rowHeight));
      const ids = rows.slice(index, index + anchorRows).map(idOf);
      anchor.current = { ids, index, order: query("sort") };
    };

    remember();
    addEventListener("scroll", remember, { passive: true });
    return () => removeEventListener("scroll", remember);
  }, [rows]);
}
