// The reservations on a timeline. Without reservations, nothing is shown.
import { api, listAll } from "../../api";
import { Badge, Card } from "../../components/basics";
import { eventsOf, now, useResource } from "../../live";
import { findWorkspace } from "../../me";
import type { Node, Reservation } from "../../model";
import { period, positionOf, type Scale, scaleFor } from "./timeline";

/** The reservations of other workspaces cause no events that the user may read, so the page also polls. */
const useReservations = () =>
  useResource(() => listAll<Reservation>((page) => api.GET("/berth/v1/reservations", { params: { query: page } })), [], {
    polls: true,
    changedBy: eventsOf("reservation.", "run.ends_soon", "run.renewed"),
  });

/** Shows the next reservations. most limits their number. */
export function Reservations({ nodes, most }: { nodes: Node[] | undefined; most?: number }) {
  const all = useReservations().value.value?.toSorted((a, b) => Date.parse(a.from) - Date.parse(b.from));
  if (!all?.length) return null;
  const shown = all.slice(0, most);
  const scale = scaleFor(now.value, Math.max(...shown.map(({ until }) => Date.parse(until))));
  const more = all.length > shown.length ? `${all.length - shown.length} more on the screen Hosts; ` : "";
  return (
    <Card title="Reservations" aside={<small>{`${more}times in ${Intl.DateTimeFormat().resolvedOptions().timeZone}`}</small>}>
      <ul class="timeline">
        <li aria-hidden="true">
          <div class="axis">
            <small class="now">now</small>
            {scale.ticks.map(({ at, text }) => (
              <small key={at} style={{ left: percent(at) }}>
                {text}
              </small>
            ))}
          </div>
        </li>
        {shown.map((reservation) => (
          <Row key={reservation.id} reservation={reservation} nodes={nodes} scale={scale} />
        ))}
      </ul>
    </Card>
  );
}

const percent = (part: number) => `${100 * part}%`;

function holderOf({ user, workspace }: Reservation) {
  return user || (workspace ? `workspace ${findWorkspace(workspace)?.slug ?? workspace}` : "another workspace");
}

function gpusOf({ hosts, gpu_type: type }: Reservation, nodes: Node[] | undefined) {
  const parts = (hosts ?? []).map(({ node, gpus }) => {
    const count = gpus?.length ?? 0;
    return `${count} ${type || (count === 1 ? "GPU" : "GPUs")} on ${nodes?.find(({ id }) => id === node)?.name ?? "…"}`;
  });
  return parts.join(", ") || "no GPUs";
}

function Row({ reservation, nodes, scale }: { reservation: Reservation; nodes: Node[] | undefined; scale: Scale }) {
  const { name, from, until, active, problem, in_the_way: inTheWay } = reservation;
  const [left, right] = [positionOf(scale, from), positionOf(scale, until)];
  return (
    <li>
      <div>
        <p>
          <b>{name}</b> for {holderOf(reservation)} {active && <Badge tone="busy">active</Badge>}
        </p>
        <p class="faint">
          {gpusOf(reservation, nodes)} · {period(from, until)}
        </p>
        {problem && <p class="bad">{problem}</p>}
        {!!inTheWay?.length && <p class="warn">stops {inTheWay.map((run) => `${run.instance_name} (${run.user})`).join(", ")}</p>}
      </div>
      <div class="track" aria-hidden="true">
        {scale.ticks.map(({ at }) => (
          <i key={at} style={{ left: percent(at) }} />
        ))}
        {left < 1 ? <span class={active ? "period active" : "period"} style={{ left: percent(left), width: percent(right - left) }} /> : <small>later →</small>}
      </div>
    </li>
  );
}
