// The gang of a job: jobs that start and end together.
import { Fragment } from "preact";
import { api, listAll } from "../../api";
import { Problem } from "../../components/placeholders";
import { Section } from "../../components/sections";
import { lookOf } from "../../components/status";
import { readInstance } from "../../data";
import { gangId, membersOf } from "../../gangs";
import { useResource } from "../../live";
import type { Instance } from "../../model";
import { instanceHref } from "../../router";

/**
 * Returns the instance whose log, terminal and files a screen shows; undefined: it isn't read yet. For a whole gang,
 * that is the member that decides the status of the gang: the first member, or the member that has failed.
 */
export function useShownContainer(instance: Instance): Instance | undefined {
  const members = membersOf(instance);
  const id = (members.find(({ latest_run }) => latest_run?.id === instance.run) ?? members[0])?.id;
  const member = useResource(async () => (id ? readInstance(id) : undefined), [id], { changedBy: (event) => !!id && event.instance === id });
  return id ? member.value.value : instance;
}

/** Lists all members of the gang of a job, with links to the other members. */
export function GangMembers({ member }: { member: Instance }) {
  const array = gangId(member);
  const resource = useResource<Instance[]>(
    () => listAll<Instance>((page) => api.GET("/berth/v1/instances", { params: { query: { array, ...page } } })),
    [array],
    {
      changedBy: (event): boolean => !!resource.value.value?.some(({ id }) => id === event.instance),
    },
  );
  return (
    <Section
      title={`Gang ${member.gang_jobs ? member.name : member.name.replace(/-\d+$/, "")}`}
      note={`${member.size} jobs start and end together`}
      end={!member.gang_jobs && <a href={instanceHref({ id: array, kind: "job" })}>Whole gang</a>}
    >
      <Problem of={resource} />
      <dl class="facts">
        {resource.value.value?.map((other) => (
          <Fragment key={other.id}>
            <dt>Rank {other.rank ?? 0}</dt>
            <dd>
              {other.id === member.id ? <b aria-current="page">{other.name}</b> : <a href={instanceHref(other)}>{other.name}</a>}{" "}
              <span class="soft">{[lookOf(other)[1].toLowerCase(), other.latest_run?.node_name].filter(Boolean).join(" on ")}</span>
            </dd>
          </Fragment>
        ))}
      </dl>
    </Section>
  );
}
