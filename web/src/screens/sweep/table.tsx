// The table of a sweep's parameters and results, with one row per run: a task and the metrics that it reported.
//
// The table's state is kept in the URL: "sort" is the order, "show" the status filter, "q" the search, "columns" the
// columns that the user toggled, and "rows" the number of rows shown. The URL names columns by key: "p.NAME" for a
// parameter, "m.NAME" for a metric, and "run" for the task number.
import { useComputed } from "@preact/signals";
import { State } from "../../components/badges";
import { Segments } from "../../components/controls";
import { Menu } from "../../components/menu";
import { Section } from "../../components/sections";
import { count } from "../../format";
import { instanceHref, navigate, query, setQuery } from "../../router";
import { type Column, columnsOf, numberColumn, numberOrText, stateText } from "./columns";
import { byMerit, type SweepRun } from "./runs";
import { pointsAt, type SweepView } from "./view";

const initialRows = 30;
const rowsPerClick = 200;
const maxRowsWithoutSearch = 12;
const maxTitleLength = 24;

const statusFilters = [
  ["done", "Succeeded"],
  ["running", "Running"],
  ["waiting", "Pending"],
  ["failed", "Failed"],
  ["stopped", "Canceled"],
] as const;

export function RunsTable({ view, metrics }: { view: SweepView; metrics: string[] }) {
  const { runs, goal } = view;
  const allColumns = columnsOf(view, metrics);

  // The URL lists only the columns that differ from the default, so a metric that appears later isn't hidden.
  const toggled = query("columns").split(" ").filter(Boolean).map(unescapeKey);
  const isShown = ({ key, isDefault }: Column) => (toggled.includes(key) ? !isDefault : isDefault);
  const columns = allColumns.filter(isShown).map((column) => {
    const alignment = column.class ?? "right";
    const isHiddenOnPhones = column.isMinor && !toggled.includes(column.key);
    return { ...column, class: isHiddenOnPhones ? `${alignment} hide` : alignment };
  });
  const toggle = (key: string) => {
    const keys = toggled.includes(key) ? toggled.filter((other) => other !== key) : [...toggled, key];
    setQuery({ columns: keys.map(escapeKey).join(" ") });
  };

  const { sortColumn, order } = sortingOf(allColumns, goal);
  const isDescending = order.startsWith("-");
  const found = runs.filter(matchesFilters);
  const rowLimit = Number(query("rows")) || initialRows;
  const rows = sorted(found, sortColumn, isDescending).slice(0, rowLimit);
  const showMore = () => setQuery({ rows: String(rows.length + rowsPerClick) });

  // Offer a filter for each status that at least one run has. The selected filter stays even if nothing matches it.
  const statusOptions = statusFilters.flatMap(([kind, text]) => {
    const runCount = runs.filter((run) => run.kind === kind).length;
    if (runCount === 0 && kind !== query("show")) return [];
    return [[kind as string, `${text} ${runCount}`] as const];
  });

  const example = view.parameters.at(0);
  const tools = (
    <>
      {(runs.length > maxRowsWithoutSearch || query("q")) && (
        <input
          type="search"
          aria-label="Filter tasks"
          placeholder={example ? `${example.name}=${example.values[0]}` : "Task number"}
          value={query("q")}
          onInput={({ currentTarget }) => setQuery({ q: currentTarget.value })}
        />
      )}
      <Segments
        label="Status"
        options={[["", `All ${runs.length}`], ...statusOptions]}
        value={query("show")}
        onChange={(show) => setQuery({ show })}
      />
      <Menu text="Columns" kind="small">
        {() =>
          allColumns.map((column) => (
            <label key={column.key} class="check sweep-column">
              <input
                type="checkbox"
                name={column.key}
                checked={isShown(column)}
                onChange={() => toggle(column.key)}
              />{" "}
              <span>{column.title}</span>
            </label>
          ))
        }
      </Menu>
    </>
  );

  return (
    <Section title="Tasks" class="sweep-runs" end={tools}>
      <div class="scroll">
        <table aria-label="Tasks">
          <thead>
            <tr>
              {[numberColumn, ...columns].map((column) => (
                <Title key={column.key} column={column} order={order} />
              ))}
            </tr>
          </thead>
          <tbody>
            {rows.map((run) => (
              <Row key={run.id} run={run} view={view} columns={columns} />
            ))}
          </tbody>
        </table>
      </div>
      {!found.length && <p class="empty">No matching tasks</p>}
      {found.length > rows.length && (
        <p class="more">
          <button type="button" class="small" onClick={showMore}>
            Show {count(Math.min(rowsPerClick, found.length - rows.length), "more task")}
          </button>{" "}
          <small>
            {rows.length} of {count(found.length, "task")}
          </small>
        </p>
      )}
    </Section>
  );
}

/**
 * Reads the sort order from the URL. order is a column's key, with a leading "-" if it's descending.
 *
 * By default, runs are sorted best first by the goal metric. In that case sortColumn is undefined, and order is only
 * used to put the sort arrow on the goal's column. Without a goal, the default is to sort by task number.
 */
function sortingOf(columns: Column[], goal: SweepView["goal"]): { sortColumn?: Column; order: string } {
  const chosenKey = query("sort").replace(/^-/, "");
  const chosen = [numberColumn, ...columns].find(({ key, sort }) => sort && key === chosenKey);
  if (chosen) return { sortColumn: chosen, order: query("sort") };
  if (!goal.name) return { sortColumn: numberColumn, order: "run" };
  return { order: goal.isLowerBetter ? `m.${goal.name}` : `-m.${goal.name}` };
}

/** Sorts runs by a column, or best first if there is none. */
function sorted(runs: SweepRun[], column: Column | undefined, isDescending: boolean): SweepRun[] {
  if (!column) return runs.toSorted(byMerit);

  const keyed = runs.map((run) => ({ run, key: column.sort!(run) }));
  keyed.sort(({ key: a }, { key: b }) => {
    // Runs without a value come last in either direction.
    if (a === undefined) return b === undefined ? 0 : 1;
    if (b === undefined) return -1;
    return isDescending ? -compare(a, b) : compare(a, b);
  });
  return keyed.map(({ run }) => run);
}

function compare(a: number | string, b: number | string): number {
  if (typeof a === "number" && typeof b === "number") return a - b;
  return String(a).localeCompare(String(b), "en", { numeric: true });
}

/** Reports whether a run passes the status filter and matches every word of the search. */
function matchesFilters(run: SweepRun): boolean {
  if (query("show") && run.kind !== query("show")) return false;

  const search = query("q").trim();
  return !search || search.split(/\s+/).every((word) => matchesWord(run, word));
}

/** A search word can be NAME=VALUE, a task number, part of a parameter's value, or the start of a parameter's name. */
function matchesWord({ number, values }: SweepRun, word: string): boolean {
  const [name, value] = word.split(/=(.*)/); // split at the first "="
  if (value !== undefined) {
    if (!(name in values)) return false;
    return value === "" || numberOrText(values[name]) === numberOrText(value);
  }

  if (word === String(number)) return true;
  return Object.entries(values)
    .filter(([parameter]) => parameter !== "index")
    .some(([parameter, text]) => text.includes(word) || parameter.startsWith(word));
}

// Column keys are separated by spaces in the URL, so a space within a key is written as a tab.
const escapeKey = (key: string) => key.replaceAll(" ", "\t");
const unescapeKey = (key: string) => key.replaceAll("\t", " ");

const sortArrows = { ascending: " ↑", descending: " ↓" };

function sortDirection(key: string, order: string) {
  if (order === key) return "ascending";
  if (order === `-${key}`) return "descending";
  return undefined;
}

/** A column's header. Clicking it sorts by the column, or reverses the order. */
function Title({ column: { key, title, sort, class: className }, order }: { column: Column; order: string }) {
  const direction = sortDirection(key, order);
  const nextOrder = direction === "ascending" ? `-${key}` : key;
  const shortTitle = title.length > maxTitleLength ? `…${title.slice(-(maxTitleLength - 1))}` : title;

  return (
    <th class={className} aria-sort={direction}>
      {sort ? (
        <button type="button" title={title} onClick={() => setQuery({ sort: nextOrder })}>
          {shortTitle}
          <span aria-hidden="true">{direction && sortArrows[direction]}</span>
        </button>
      ) : (
        title
      )}
    </th>
  );
}

/** Returns a cell's tooltip: the full value for a parameter ("p."), or any read error for a metric ("m."). */
function tooltipOf(run: SweepRun, columnKey: string): string | undefined {
  if (columnKey.startsWith("p.")) return run.values[columnKey.slice("p.".length)];
  if (columnKey.startsWith("m.")) return run.problem;
  return undefined;
}

function Row({ run, view, columns }: { run: SweepRun; view: SweepView; columns: Column[] }) {
  const isPointed = useComputed(() => view.pointed.value === run.id).value;
  const classes = `${run === view.best ? "best" : ""} ${isPointed ? "on" : ""}`;

  // Clicking anywhere in the row opens the task, unless the user clicked a link or was selecting text.
  const open = ({ target }: MouseEvent) => {
    if ((target as Element).closest("a")) return;
    if (getSelection()?.isCollapsed === false) return;
    navigate(`jobs/${run.id}`);
  };

  return (
    <tr class={classes} onClick={open} {...pointsAt(view.pointed, run.id)}>
      <td>
        <a href={instanceHref(run.task)} title={run.task.name}>
          <State kind={run.kind} label={stateText(run)} /> {run.number}
        </a>
      </td>
      {columns.map(({ key, cell, class: className }) => (
        <td key={key} class={className} title={tooltipOf(run, key)}>
          {cell(run)}
        </td>
      ))}
    </tr>
  );
}
