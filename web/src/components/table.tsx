// A table that stays fast with thousands of rows: only the visible rows are elements of the page.
import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { useEffect, useLayoutEffect, useMemo, useRef } from "preact/hooks";
import { query, setQuery } from "../router";

export interface Column<T> {
  title: string;
  cell: (row: T) => ComponentChildren;
  /** A text or number to sort by. Without this function, the column can't be sorted by. */
  sort?: (row: T) => string | number;
  /** Narrow screens leave out columns with a low priority: 1 stays, 2 needs a tablet, 3 needs a wide window. */
  priority?: 1 | 2 | 3;
  align?: "right";
  /** Only screen readers get the title. */
  isTitleHidden?: boolean;
  /** Such as "20%". Columns without a width share the rest of the table. */
  width?: string;
}

interface TableProps<T> {
  label: string;
  rows: T[];
  columns: Column<T>[];
  idOf: (row: T) => string;
}

const rowHeight = 48;
const spareRows = 10; // rows above and below the visible part

/**
 * A sortable table. The order is in the address (?sort=name or ?sort=-name). New data never moves the rows
 * that the user is looking at.
 */
export function Table<T>({ label, rows, columns, idOf }: TableProps<T>) {
  const body = useRef<HTMLTableSectionElement>(null);
  const first = useSignal(0);
  const count = useSignal(50);
  const sorted = useMemo(() => sortRows(rows, columns), [rows, columns, query("sort")]);
  const start = Math.max(0, Math.min(first.value, sorted.length - count.value)); // a filter may have removed the visible rows
  const shown = sorted.slice(start, start + count.value);

  useEffect(() => {
    const measure = () => {
      const top = -(body.current?.getBoundingClientRect().top ?? 0);
      first.value = Math.max(0, Math.floor(top / rowHeight) - spareRows);
      count.value = Math.ceil(innerHeight / rowHeight) + 2 * spareRows;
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

  return (
    <table class={columns.some(({ width }) => width) ? "rows fixed" : "rows"} aria-label={label} aria-rowcount={sorted.length + 1}>
      <thead>
        <tr>
          {columns.map((column) => (
            <Title key={column.title} column={column} />
          ))}
        </tr>
      </thead>
      <tbody ref={body}>
        <Spacer rows={start} />
        {shown.map((row, at) => (
          <tr key={idOf(row)} aria-rowindex={start + at + 2}>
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

const Spacer = ({ rows }: { rows: number }) => (rows > 0 ? <tr aria-hidden="true" style={{ height: `${rows * rowHeight}px` }} /> : null);

function Title<T>({ column }: { column: Column<T> }) {
  const { name, isDescending } = order();
  const isSorted = name === column.title;
  const style = { width: column.width };
  if (!column.sort) {
    return (
      <th class={classOf(column)} style={style}>
        <span class={column.isTitleHidden ? "hidden-text" : undefined}>{column.title}</span>
      </th>
    );
  }
  return (
    <th class={classOf(column)} style={style} aria-sort={isSorted ? (isDescending ? "descending" : "ascending") : "none"}>
      <button type="button" onClick={() => setQuery({ sort: isSorted && !isDescending ? `-${column.title}` : column.title })}>
        {column.title}
        <span aria-hidden="true">{isSorted ? (isDescending ? " ↓" : " ↑") : ""}</span>
      </button>
    </th>
  );
}

const order = () => ({ name: query("sort").replace(/^-/, ""), isDescending: query("sort").startsWith("-") });

const texts = new Intl.Collator("en", { numeric: true }); // run-2 before run-10

function sortRows<T>(rows: T[], columns: Column<T>[]): T[] {
  const { name, isDescending } = order();
  const key = columns.find((column) => column.title === name)?.sort;
  if (!key) return rows;
  const sorted = rows
    .map((row) => ({ row, key: key(row) }))
    .sort((a, b) => (typeof a.key === "string" ? texts.compare(a.key, String(b.key)) : a.key - Number(b.key)));
  if (isDescending) sorted.reverse();
  return sorted.map(({ row }) => row);
}

/**
 * Keeps the visible rows where they are when rows above are added or removed. Of the first three visible rows, the
 * middle shift counts, so that the page doesn't follow a single row to another place, as when its job ends.
 */
function useStableScroll<T>(body: { current: HTMLTableSectionElement | null }, rows: T[], idOf: (row: T) => string) {
  const last = useRef<{ ids: string[]; index: number; order: string } | undefined>(undefined);
  useLayoutEffect(() => {
    const top = -(body.current?.getBoundingClientRect().top ?? 0);
    const before = last.current;
    if (before && top > 0 && before.order === query("sort")) {
      const shifts = before.ids.flatMap((id, at) => {
        const index = rows.findIndex((row) => idOf(row) === id);
        return index < 0 ? [] : index - before.index - at;
      });
      const shift = shifts.sort((a, b) => a - b)[Math.floor(shifts.length / 2)];
      if (shift) scrollBy({ top: shift * rowHeight, behavior: "instant" });
    }
  }, [rows]);
  useEffect(() => {
    const remember = () => {
      const index = Math.max(0, Math.floor(-(body.current?.getBoundingClientRect().top ?? 0) / rowHeight));
      last.current = { ids: rows.slice(index, index + 3).map(idOf), index, order: query("sort") };
    };
    remember();
    addEventListener("scroll", remember, { passive: true });
    return () => removeEventListener("scroll", remember);
  }, [rows]);
}
