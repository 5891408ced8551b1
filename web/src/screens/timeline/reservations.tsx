// The list of all reservations, including those outside the timeline's range, and the dialog that shows one of them.
// A reservation sets GPUs aside for a period of time. Its holder is either one user or a whole workspace.
import { useSignal } from "@preact/signals";
import { api, bodyOf } from "../../api";
import { Action, Dialog } from "../../components/controls";
import { Section } from "../../components/sections";
import { toast } from "../../components/toasts";
import { count, inLocalTime, listOf, when } from "../../format";
import { findWorkspace, canManage, me } from "../../me";
import type { Reservation } from "../../model";
import { isMe, youOr } from "../../people";
import type { ChartNode } from "./blocks";
import { anotherWorkspace } from "./words";

/** Names a reservation's holder. Reservations in other workspaces have neither a user nor a workspace. */
function holderOf({ user, workspace }: Reservation) {
  if (user) return youOr(user);
  if (workspace) return `workspace ${findWorkspace(workspace)?.slug ?? ""}`;
  return anotherWorkspace;
}

function gpusOf(reservation: Reservation, nodes: ChartNode[]) {
  const parts = (reservation.nodes ?? []).map(({ node: nodeId, gpus }) => {
    const nodeName = nodes.find(({ id }) => id === nodeId)?.name ?? "a node";
    return `${count(gpus?.length ?? 0, "GPU")} on ${nodeName}`;
  });
  return parts.length ? listOf(parts) : "no GPUs";
}

function periodOf({ from, until, active }: Reservation, now: number) {
  const start = active ? "now" : when(from, now);
  return `${start} to ${when(until, now)}`;
}

interface ReservationsProps {
  reservations: Reservation[];
  nodes: ChartNode[];
  now: number;
  onOpen: (id: string) => void;
}

export function Reservations({ reservations, nodes, now, onOpen }: ReservationsProps) {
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
                  {gpusOf(reservation, nodes)}, {periodOf(reservation, now)}
                </span>
                {reservation.problem && <span class="bad"> Not enough healthy GPUs.</span>}
                {!!reservation.in_the_way?.length && (
                  <span class="warn"> Will preempt {count(reservation.in_the_way.length, "run")}.</span>
                )}
              </p>
            </li>
          ))}
      </ul>
    </Section>
  );
}

/** Reports whether the current user can delete a reservation, as either a workspace admin or its holder. */
function canDelete({ user, workspace }: Reservation): boolean {
  if (!workspace) return false;
  return canManage(workspace) || (isMe(user) && !me.value?.read_only);
}

interface DialogProps {
  reservation: Reservation;
  nodes: ChartNode[];
  now: number;
  onDeleted: () => Promise<unknown>;
  onClose: () => void;
}

export function ReservationDialog({ reservation, nodes, now, onDeleted, onClose }: DialogProps) {
  const { id, name, problem, note, created_by: creator, in_the_way: runsToPreempt } = reservation;
  const isConfirming = useSignal(false);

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
          <dd>{gpusOf(reservation, nodes)}</dd>
          <dt>Time</dt>
          <dd>{periodOf(reservation, now)}</dd>
          {creator && (
            <>
              <dt>Created by</dt>
              <dd>{youOr(creator)}</dd>
            </>
          )}
          {!!runsToPreempt?.length && (
            <>
              <dt>Will preempt</dt>
              <dd>{listOf(runsToPreempt.map((run) => `${run.instance_name} (${run.user})`))}</dd>
            </>
          )}
          {(problem || note) && (
            <>
              <dt>Problem</dt>
              <dd class="bad">{inLocalTime(problem || note || "")}</dd>
            </>
          )}
        </dl>
        {isConfirming.value && (
          <p role="alert">
            Delete {name}? Its GPUs become available to everyone, and only a cluster admin can reserve them again.
            Active runs aren't affected.
          </p>
        )}
        {canDelete(reservation) && (
          <footer>
            <button type="button" onClick={() => (isConfirming.value = !isConfirming.value)}>
              {isConfirming.value ? "Cancel" : "Delete…"}
            </button>
            {isConfirming.value && (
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
