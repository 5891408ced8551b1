// The filters of the instance and job lists. Each one is stored in a URL parameter: q (the search text), status, owner
// and workspace.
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

/** Returns the workspace whose instances are shown, or "*" for all of the user's workspaces. */
export const workspaceFilter = () => query("workspace") || "*";

/** Returns the instances that match the search and the owner filter. */
export function searched(instances: Instance[]): Instance[] {
  const matches = searchFilter();
  const owner = query("owner");
  const text = query("q").trim();
  const searchableFields = (instance: Instance) => [
    instance.name,
    instance.owner,
    instance.description,
    instance.template?.name,
    instance.resources.gpu_type,
    ...nodesOf(instance),
    ...ranksOf(instance).map(({ name }) => name),
    instance.message,
  ];

  return instances.filter((instance) => {
    if (owner && instance.owner !== owner) return false;

    // The search text can be an exact ID, or text from any of the fields above.
    return standsFor(instance, text) || matches(searchableFields(instance).join(" "));
  });
}

/** Reports whether an instance passes the status filter. Every instance passes if no status is chosen. */
export const hasChosenStatus = (instance: Instance) => !query("status") || statusOf(instance) === query("status");

export const clearFilters = () => setQuery({ q: "", status: "", owner: "" });

interface FiltersProps {
  /** How many instances or jobs exist for each owner and status, including those that the page hasn't loaded. */
  counts: Count[];
  /** The rows that pass all filters except the status. */
  found: Instance[];
  /** The number of rows that pass all filters. */
  shown: number;
  /** What the rows are: "instance" or "job". */
  noun: string;
}

/** The filter bar: a search box, a button with a count for each status, and dropdowns for the owner and workspace. */
export function Filters({ counts, found, shown, noun }: FiltersProps) {
  const total = sumOf(counts);
  const chosenOwner = query("owner");

  // The numbers on the status buttons reflect the other filters. counts can be narrowed down by owner but not by
  // search text, so during a search, count the rows that were found instead.
  const isSearching = !!query("q").trim();
  const ownerCounts = counts.filter(({ owner }) => !chosenOwner || owner === chosenOwner);
  const filteredCounts = isSearching ? countsOf(found) : ownerCounts;

  // Show a button for each status that has any rows. Keep the selected status's button even if it has none.
  const occurring = new Set(counts.map(({ status }) => status));
  const statuses = statusWords.filter(([status]) => occurring.has(status) || status === query("status"));
  const statusOptions = statuses.map(([status, word]) => [status, `${word} ${sumOf(filteredCounts, status)}`] as const);

  // List the signed-in user first, and include the selected owner even if they have no rows.
  const sortedOwners = counts.map(({ owner }) => owner).sort();
  const owners = [...new Set([session.value?.user, ...sortedOwners, chosenOwner])].filter((owner) => !!owner);

  return (
    <div class="tools plain filters" role="search">
      <Search label={`Search ${noun}s`} />
      {total > 0 && (
        <Segments
          label="Status"
          options={[["", `All ${sumOf(filteredCounts)}`], ...statusOptions]}
          value={query("status")}
          onChange={(status) => setQuery({ status })}
        />
      )}
      {(owners.length > 1 || chosenOwner) && (
        <select
          aria-label="Owner"
          value={chosenOwner}
          onChange={(event) => setQuery({ owner: event.currentTarget.value })}
        >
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
        {shown < total && `${shown} of ${count(total, noun)}`}
      </span>
    </div>
  );
}
