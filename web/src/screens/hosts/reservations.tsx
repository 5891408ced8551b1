// The reservations as a table. Without reservations, nothing is shown.
import { api, listAll } from "../../api";
import { Person, Section } from "../../components/parts";
import { count, gpuName, inLocalTime, listOf, when } from "../../format";
import { eventsOf, now, useResource } from "../../live";
import { findWorkspace } from "../../me";
import type { Node, Reservation } from "../../model";

/** The reservations of other workspaces cause no events that the user may read, so the page also polls. */
const useReservations = () =>
  useResource(() => listAll<Reservation>((page) => api.GET("/berth/v1/reservations", { params: { query: page } })), [], {
    polls: true,
    changedBy: eventsOf("reservation.", "run.ends_soon", "run.renewed"),
  });

export function Reservations({ nodes }: { nodes: Node[] }) {
  const all = useReservations().value.value?.toSorted((a, b) => Date.parse(a.from) - Date.parse(b.from));
  if (!all?.length) return null;
  return (
    <Section title="Reservations" class="block">
      <table aria-label="Reservations">
        <thead>
          <tr>
            <th>Name</th>
            <th>For</th>
            <th class="hide">GPUs</th>
            <th>When</th>
          </tr>
        </thead>
        <tbody>
          {all.map((reservation) => (
            <Row key={reservation.id} reservation={reservation} nodes={nodes} />
          ))}
        </tbody>
      </table>
    </Section>
  );
}

function gpusOf({ hosts, gpu_type: type }: Reservation, nodes: Node[]) {
  const parts = (hosts ?? []).map(({ node, gpus }) => {
    const number = gpus?.length ?? 0;
    return `${type ? `${number} × ${gpuName(type)}` : count(number, "GPU")} on ${nodes.find(({ id }) => id === node)?.name ?? "a former host"}`;
  });
  return parts.join(", ") || "no GPUs";
}

function Row({ reservation, nodes }: { reservation: Reservation; nodes: Node[] }) {
  const { name, user, workspace, from, until, active, problem, in_the_way: inTheWay } = reservation;
  const slug = findWorkspace(workspace)?.slug;
  return (
    <tr>
      <td class="text">
        <b>{name}</b>
        {problem && <p class="bad reason">{inLocalTime(problem)}</p>}
        {!!inTheWay?.length && <p class="warn">Stops {listOf(inTheWay.map((run) => `${run.instance_name} of ${run.user}`))}.</p>}
      </td>
      <td class="text">{user ? <Person user={user} /> : slug ? `everybody in ${slug}` : "another workspace"}</td>
      <td class="text hide">{gpusOf(reservation, nodes)}</td>
      <td class="text">
        {active ? <b>now</b> : when(from, now.value)} until {when(until, active ? now.value : Date.parse(from))}
      </td>
    </tr>
  );
}
