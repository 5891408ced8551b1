// Shows a job's gang, which is a group of jobs that start and end together. Each job in a gang is called a rank. The
// API also returns the gang as a whole, as an instance that lists its ranks in gang_jobs.
import { Fragment } from "preact";
import { api, listAll } from "../../api";
import { Problem } from "../../components/placeholders";
import { Section } from "../../components/sections";
import { lookOf } from "../../components/status";
import { readInstance } from "../../data";
import { gangId, shownRankOf } from "../../gangs";
import { useResource } from "../../live";
import type { Instance } from "../../model";
import { instanceHref } from "../../router";

/**
 * Returns the instance whose logs, terminal and files the screen shows, or undefined while it's loading. That's
 * normally the instance itself. For a whole gang, it's the rank that failed, or the first rank if none did.
 */
export function useShownContainer(instance: Instance): Instance | undefined {
  const id = shownRankOf(instance)?.id;

  const read = async () => (id ? readInstance(id) : undefined);
  const job = useResource(read, [id], { changedBy: (event) => !!id && event.instance === id });
  return id ? job.value.value : instance;
}

/** Returns text such as "running on gpu-1". */
function describeRank(rank: Instance): string {
  const [, status] = lookOf(rank);
  return [status.toLowerCase(), rank.latest_run?.node_name].filter(Boolean).join(" on ");
}

/** Lists all ranks in a job's gang, with links to the other ones. */
export function GangRanks({ job }: { job: Instance }) {
  const array = gangId(job); // the API's array filter also lists the ranks of a gang
  const resource = useResource<Instance[]>(
    () => listAll<Instance>((page) => api.GET("/berth/v1/instances", { params: { query: { array, ...page } } })),
    [array],
    {
      changedBy: (event): boolean => !!resource.value.value?.some(({ id }) => id === event.instance),
    },
  );

  // A rank's name is the gang's name followed by a number.
  const gangName = job.gang_jobs ? job.name : job.name.replace(/-\d+$/, "");

  return (
    <Section
      title={`Gang ${gangName}`}
      note={`${job.size} ranks, scheduled together`}
      end={!job.gang_jobs && <a href={instanceHref({ id: array, kind: "job" })}>View gang</a>}
    >
      <Problem of={resource} />
      <dl class="facts">
        {resource.value.value?.map((other) => (
          <Fragment key={other.id}>
            <dt>Rank {other.rank ?? 0}</dt>
            <dd>
              {other.id === job.id ? (
                <b aria-current="page">{other.name}</b>
              ) : (
                <a href={instanceHref(other)}>{other.name}</a>
              )}{" "}
              <span class="soft">{describeRank(other)}</span>
            </dd>
          </Fragment>
        ))}
      </dl>
    </Section>
  );
}
