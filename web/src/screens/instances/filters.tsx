// The filters of the lists of instances and jobs. All filters are in the address.
import { Segments } from "../../components/controls";
import { Search, searchFilter } from "../../components/search";
import { statusOf, statusWords } from "../../components/status";
import { count } from "../../format";
import { nodesOf, ranksOf, standsFor } from "../../gangs";
import type { Instance } from "../../model";
import { isMe } from "../../people";
import { query, setQuery } from "../../router";
import { session } from "../../session";
import { chosenWorkspace, WorkspaceChoice } from "../workspaces";
import { type Count, countsOf, sumOf } from "./rows";

/** The workspace whose instances are shown; "*" stands for all workspaces of the user. */
export const workspaceFilter = () => query("workspace") || "*";

/** Returns the instances that pass the search and the choice of an owner. */
export function searched(all: Instance[]): Instance[] {
  const matches = searchFilter();
  const [owner, text] = [query("owner"), query("q").trim()];
  const textOf = (instance: Instance) => [
    instance.name,
    instance.owner,
    instance.description,
    instance.template?.name,
    instance.resources.gpu_type,
    ...nodesOf(instance),
    ...ranksOf(instance).map(({ name }) => name),
    instance.message,
  ];
  return all.filter((instance) => (!owner || instance.owner === owner) && (standsFor(instance, text) || matches(textOf(instance).join(" "))));
}

export const hasChosenStatus = (instance: Instance) => !query("status") || statusOf(instance) === query("status");

export const clearFilters = () => setQuery({ q: "", status: "", owner: "" });

interface FiltersProps {
  /** Of all instances or jobs, also those that the page hasn't read. */
  counts: Count[];
  /** The rows that pass all filters except the status. */
  found: Instance[];
  /** The number of rows that pass all filters. */
  shown: number;
  /** What the rows are: "instance" or "job". */
  noun: string;
}

export function Filters({ counts, found, shown, noun }: FiltersProps) {
  const [all, present] = [sumOf(counts), new Set(counts.map(({ status }) => status))];
  const matching = query("q").trim() ? countsOf(found) : counts.filter(({ owner }) => !query("owner") || owner === query("owner"));
  const states = statusWords.filter(([status]) => present.has(status) || status === query("status"));
  const options = states.map(([status, word]) => [status, `${word} ${sumOf(matching, status)}`] as const);
  const owners = [...new Set([session.value?.user, ...counts.map(({ owner }) => owner).sort(), query("owner")])].filter((owner) => !!owner);
  return (
    <div class="tools plain filters" role="search">
      <Search label={`Search ${noun}s`} />
      {all > 0 && (
        <Segments
          label="Status"
          options={[["", `All ${sumOf(matching)}`], ...options]}
          value={query("status")}
          onChange={(status) => setQuery({ status })}
        />
      )}
      {(owners.length > 1 || query("owner")) && (
        <select aria-label="Owner" value={query("owner")} onChange={(event) => setQuery({ owner: event.currentTarget.value })}>
          <option value="">All owners</option>
          {owners.map((owner) => (
            <option key={owner} value={owner}>
              {isMe(owner) ? "Mine" : owner}
            </option>
          ))}
        </select>
      )}
      <WorkspaceChoice workspace={chosenWorkspace()} hasAll />
      <span class="end small soft" role="status">
        {shown < all && `${shown} of ${count(all, noun)}`}
      </span>
    </div>
  );
}
