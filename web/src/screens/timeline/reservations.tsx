// All reservations as a list, also those beyond the end of the picture, and the dialog of one reservation.
import { useSignal } from "@preact/signals";
import { api, bodyOf } from "../../api";
import { Action, Dialog } from "../../components/controls";
import { Section } from "../../components/sections";
import { toast } from "../../components/toasts";
import { count, inLocalTime, listOf, when } from "../../format";
import { findWorkspace, mayManage, me } from "../../me";
import type { Reservation } from "../../model";
import { isMe, youOr } from "../../people";
import type { Host } from "./blocks";
import { anotherWorkspace } from "./words";

function holderOf({ user, workspace }: Reservation) {
  return user ? youOr(user) : workspace ? `workspace ${findWorkspace(workspace)?.slug ?? ""}` : anotherWorkspace;
}

function gpusOf(reservation: Reservation, hosts: Host[]) {
  const parts = (reservation.nodes ?? []).map(
    ({ node, gpus }) => `${count(gpus?.length ?? 0, "GPU")} on ${hosts.find(({ id }) => id === node)?.name ?? "a node"}`,
  );
  return parts.length ? listOf(parts) : "no GPUs";
}

const periodOf = ({ from, until, active }: Reservation, now: number) => `${active ? "now" : when(from, now)} to ${when(until, now)}`;

interface Props {
  hosts: Host[];
  now: number;
}

export function Reservations({ reservations, hosts, now, onOpen }: Props & { reservations: Reservation[]; onOpen: (id: string) => void }) {
  if (reservations.length === 0) return null;
  return (
    <Section title="Reservations" class="beside reserved">
      <ul>
        {reservations
          .toSorted((a, b) => Date.parse(a.from) - Date.parse(b.from))
          .map((reservation) => (
            <li key={reservation.id}>
              <i class="swatch reserved" />
              <p>
                <button type="button" onClick={() => onOpen(reservation.id)}>
                  {reservation.name}
                </button>{" "}
                for {holderOf(reservation)}{" "}
                <span class="soft">
                  {gpusOf(reservation, hosts)}, {periodOf(reservation, now)}
                </span>
                {reservation.problem && <span class="bad"> Not enough healthy GPUs.</span>}
                {!!reservation.in_the_way?.length && <span class="warn"> Will preempt {count(reservation.in_the_way.length, "run")}.</span>}
              </p>
            </li>
          ))}
      </ul>
    </Section>
  );
}

export function ReservationDialog({
  reservation,
  hosts,
  now,
  onDeleted,
  onClose,
}: Props & { reservation: Reservation; onDeleted: () => Promise<unknown>; onClose: () => void }) {
  const { id, name, user, workspace, problem, note, created_by: creator, in_the_way: inTheWay } = reservation;
  const isAsking = useSignal(false);
  const mayDelete = !!workspace && (mayManage(workspace) || (isMe(user) && !me.value?.read_only));
  const remove = async () => {
    await bodyOf(api.DELETE("/berth/v1/reservations/{id}", { params: { path: { id } } }));
    toast(`Deleted reservation ${name}`);
    onClose();
    await onDeleted();
  };
  return (
    <Dialog title={`Reservation ${name}`} onClose={onClose}>
      <div class="content">
        <dl class="facts">
          <dt>Reserved for</dt>
          <dd>{holderOf(reservation)}</dd>
          <dt>GPUs</dt>
          <dd>{gpusOf(reservation, hosts)}</dd>
          <dt>Time</dt>
          <dd>{periodOf(reservation, now)}</dd>
          {creator && (
            <>
              <dt>Created by</dt>
              <dd>{youOr(creator)}</dd>
            </>
          )}
          {!!inTheWay?.length && (
            <>
              <dt>Will preempt</dt>
              <dd>{listOf(inTheWay.map((run) => `${run.instance_name} (${run.user})`))}</dd>
            </>
          )}
          {(problem || note) && (
            <>
              <dt>Problem</dt>
              <dd class="bad">{inLocalTime(problem || note || "")}</dd>
            </>
          )}
        </dl>
        {isAsking.value && (
          <p role="alert">
            Delete {name}? Its GPUs become available to everyone, and only a cluster admin can reserve them again. Active runs aren't
            affected.
          </p>
        )}
        {mayDelete && (
          <footer>
            <button type="button" onClick={() => (isAsking.value = !isAsking.value)}>
              {isAsking.value ? "Cancel" : "Delete…"}
            </button>
            {isAsking.value && (
              <Action kind="danger" run={remove}>
                Delete reservation
              </Action>
            )}
          </footer>
        )}
      </div>
    </Dialog>
  );
}
