// The table of a sweep: parameters beside results. Order, filter and columns are in the address.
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

const rowsAtFirst = 30;

const filters = [
  ["done", "Succeeded"],
  ["running", "Running"],
  ["waiting", "Pending"],
  ["failed", "Failed"],
  ["stopped", "Canceled"],
] as const;

export function RunsTable({ view, metrics }: { view: SweepView; metrics: string[] }) {
  const { runs, goal } = view;
  const all = columnsOf(view, metrics);
  // The address has the columns that differ from the usual choice, so a metric that appears later isn't hidden.
  const toggled = query("columns").split(" ").filter(Boolean).map(unescapeKey);
  const columns = all
    .filter(({ key, isUsual }) => isUsual !== toggled.includes(key))
    .map((column) => ({ ...column, class: `${column.class ?? "right"}${column.isMinor && !toggled.includes(column.key) ? " hide" : ""}` }));
  const toggle = (key: string) =>
    setQuery({ columns: (toggled.includes(key) ? toggled.filter((other) => other !== key) : [...toggled, key]).map(escapeKey).join(" ") });
  const sortColumn = [numberColumn, ...all].find(({ key, sort }) => sort && key === query("sort").replace(/^-/, ""));
  const order = sortColumn ? query("sort") : !goal.name ? "run" : `${goal.isLowerBetter ? "" : "-"}m.${goal.name}`;
  const found = runs.filter(
    (run) => (!query("show") || run.kind === query("show")) && (!query("q").trim() || matches(run, query("q").trim())),
  );
  const rows = sorted(found, sortColumn ?? (goal.name ? undefined : numberColumn), order.startsWith("-")).slice(
    0,
    Number(query("rows")) || rowsAtFirst,
  );
  const options = filters.flatMap(([kind, text]) => {
    const number = runs.filter((run) => run.kind === kind).length;
    return number || kind === query("show") ? [[kind as string, `${text} ${number}`] as const] : [];
  });
  const tools = (
    <>
      {(runs.length > 12 || query("q")) && (
        <input
          type="search"
          aria-label="Filter tasks"
          placeholder={view.parameters[0] ? `${view.parameters[0].name}=${view.parameters[0].values[0]}` : "Task number"}
          value={query("q")}
          onInput={({ currentTarget }) => setQuery({ q: currentTarget.value })}
        />
      )}
      <Segments
        label="Status"
        options={[["", `All ${runs.length}`], ...options]}
        value={query("show")}
        onChange={(show) => setQuery({ show })}
      />
      <Menu text="Columns" kind="small">
        {() =>
          all.map(({ key, title, isUsual }) => (
            <label key={key} class="check sweep-column">
              <input type="checkbox" name={key} checked={isUsual !== toggled.includes(key)} onChange={() => toggle(key)} />{" "}
              <span>{title}</span>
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
          <button type="button" class="small" onClick={() => setQuery({ rows: String(rows.length + 200) })}>
            Show {count(Math.min(200, found.length - rows.length), "more task")}
          </button>{" "}
          <small>
            {rows.length} of {count(found.length, "task")}
          </small>
        </p>
      )}
    </Section>
  );
}

function sorted(runs: SweepRun[], column: Column | undefined, isDescending: boolean): SweepRun[] {
  if (!column) return runs.toSorted(byMerit);
  const compare = (a: number | string, b: number | string) =>
    typeof a === "number" && typeof b === "number" ? a - b : String(a).localeCompare(String(b), "en", { numeric: true });
  return runs
    .map((run) => ({ run, key: column.sort!(run) }))
    .sort(({ key: a }, { key: b }) =>
      a === undefined || b === undefined ? Number(a === undefined) - Number(b === undefined) : compare(a, b) * (isDescending ? -1 : 1),
    )
    .map(({ run }) => run);
}

/** Whether a run has all words of a search: NAME=VALUE, or the number of the run, or a part of a value. */
function matches({ number, values }: SweepRun, search: string): boolean {
  return search.split(/\s+/).every((word) => {
    const [name, value] = word.split(/=(.*)/);
    if (value !== undefined) return name in values && (value === "" || numberOrText(values[name]) === numberOrText(value));
    return (
      word === String(number) ||
      Object.entries(values).some(([name, text]) => name !== "index" && (text.includes(word) || name.startsWith(word)))
    );
  });
}

const escapeKey = (key: string) => key.replaceAll(" ", "\t");
const unescapeKey = (key: string) => key.replaceAll("\t", " ");

function Title({ column: { key, title, sort, class: name }, order }: { column: Column; order: string }) {
  const direction = order === key ? "ascending" : order === `-${key}` ? "descending" : undefined;
  return (
    <th class={name} aria-sort={direction}>
      {sort ? (
        <button type="button" title={title} onClick={() => setQuery({ sort: direction === "ascending" ? `-${key}` : key })}>
          {title.length > 24 ? `…${title.slice(-23)}` : title}
          <span aria-hidden="true">{direction && (direction === "ascending" ? " ↑" : " ↓")}</span>
        </button>
      ) : (
        title
      )}
    </th>
  );
}

function Row({ run, view, columns }: { run: SweepRun; view: SweepView; columns: Column[] }) {
  const isPointed = useComputed(() => view.pointed.value === run.id).value;
  const open = ({ target }: MouseEvent) =>
    !(target as Element).closest("a") && getSelection()?.isCollapsed !== false && navigate(`jobs/${run.id}`);
  return (
    <tr class={`${run === view.best ? "best" : ""} ${isPointed ? "on" : ""}`} onClick={open} {...pointsAt(view.pointed, run.id)}>
      <td>
        <a href={instanceHref(run.task)} title={run.task.name}>
          <State kind={run.kind} label={stateText(run)} /> {run.number}
        </a>
      </td>
      {columns.map(({ key, cell, class: name }) => (
        <td key={key} class={name} title={key.startsWith("p.") ? run.values[key.slice(2)] : key.startsWith("m.") ? run.problem : undefined}>
          {cell(run)}
        </td>
      ))}
    </tr>
  );
}
