// The gang of a job: jobs that start and end together.
import { Fragment } from "preact";
import { api, listAll } from "../../api";
import { Problem } from "../../components/placeholders";
import { Section } from "../../components/sections";
import { lookOf } from "../../components/status";
import { readInstance } from "../../data";
import { gangId, ranksOf } from "../../gangs";
import { useResource } from "../../live";
import type { Instance } from "../../model";
import { instanceHref } from "../../router";

/**
 * Returns the instance whose log, terminal and files a screen shows; undefined: it isn't read yet. For a whole gang,
 * that is the member that decides the status of the gang: the first member, or the member that has failed.
 */
export function useShownContainer(instance: Instance): Instance | undefined {
  const ranks = ranksOf(instance);
  const id = (ranks.find(({ latest_run }) => latest_run?.id === instance.run) ?? ranks[0])?.id;
  const job = useResource(async () => (id ? readInstance(id) : undefined), [id], { changedBy: (event) => !!id && event.instance === id });
  return id ? job.value.value : instance;
}

/** Lists all ranks of the gang of a job, with links to the other ranks. */
export function GangRanks({ job }: { job: Instance }) {
  const array = gangId(job);
  const resource = useResource<Instance[]>(
    () => listAll<Instance>((page) => api.GET("/berth/v1/instances", { params: { query: { array, ...page } } })),
    [array],
    {
      changedBy: (event): boolean => !!resource.value.value?.some(({ id }) => id === event.instance),
    },
  );
  return (
    <Section
      title={`Gang ${job.gang_jobs ? job.name : job.name.replace(/-\d+$/, "")}`}
      note={`${job.size} ranks, scheduled together`}
      end={!job.gang_jobs && <a href={instanceHref({ id: array, kind: "job" })}>View gang</a>}
    >
      <Problem of={resource} />
      <dl class="facts">
        {resource.value.value?.map((other) => (
          <Fragment key={other.id}>
            <dt>Rank {other.rank ?? 0}</dt>
            <dd>
              {other.id === job.id ? <b aria-current="page">{other.name}</b> : <a href={instanceHref(other)}>{other.name}</a>}{" "}
              <span class="soft">{[lookOf(other)[1].toLowerCase(), other.latest_run?.node_name].filter(Boolean).join(" on ")}</span>
            </dd>
          </Fragment>
        ))}
      </dl>
    </Section>
  );
}
