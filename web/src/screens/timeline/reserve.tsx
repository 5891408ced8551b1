// Reserving GPUs, either from the quick panel that appears after a drag or from the full dialog.
// Both use a dry run to preview what the reservation would do.
import { useSignal } from "@preact/signals";
import { useEffect, useRef } from "preact/hooks";
import { api, bodyOf } from "../../api";
import { Action, Dialog, Field } from "../../components/controls";
import { CopyLine } from "../../components/copy";
import { Failure } from "../../components/placeholders";
import { toast } from "../../components/toasts";
import { count, listOf, money, when } from "../../format";
import { useResource } from "../../live";
import { homeWorkspace, me, openWorkspaces } from "../../me";
import type { CreateReservationRequest } from "../../model";
import { href } from "../../router";
import type { Area, ChartNode } from "./blocks";
import { serverTime } from "./data";
import { hour, minute } from "./span";
import { hardwareOf, lanesIn } from "./words";

/** What the user wants to reserve. */
export interface ReservationDraft {
  host: ChartNode;
  gpus: number;
  /** The UUIDs of the GPUs that the user selected on the timeline. */
  preferred: string[];
  from: number;
  to: number;
}

/** Reports whether to offer reservations. Only cluster admins can make one. Others get a command to pass on. */
export const canAskToReserve = () => !!me.value && !me.value.read_only && openWorkspaces().length > 0;

const quarterHour = 15 * minute;

/**
 * Proposes a reservation for an area of a node, or for one GPU starting now if there is no area.
 * It lasts at most longest ms, with the end rounded up to a quarter hour.
 */
export function draftReservation(host: ChartNode, area?: Area, longest = 4 * hour): ReservationDraft {
  const from = Math.max(serverTime(), area?.from ?? 0);
  const lanes = area ? lanesIn(host, area) : [];
  const latestEnd = Math.ceil((from + longest) / quarterHour) * quarterHour;

  return {
    host,
    gpus: lanes.length || 1,
    preferred: lanes.flatMap(({ uuid }) => uuid ?? []),
    from,
    to: Math.min(area?.to ?? Infinity, latestEnd),
  };
}

const defaultWorkspace = () => homeWorkspace()?.slug ?? "";

/** Who a reservation is for, and its name. Without a user, it's for the whole workspace. */
type Holder = Pick<CreateReservationRequest, "user" | "workspace" | "name">;

const ownHolder = (): Holder => ({ user: me.value?.user, workspace: defaultWorkspace() });

function requestOf({ host, gpus, preferred, from, to }: ReservationDraft, holder: Holder): CreateReservationRequest {
  // A start time that passed while the dialog was open means "now". The server rejects one that's long past.
  const isNow = from <= serverTime() && from > serverTime() - hour;
  return {
    ...holder,
    node: host.id,
    gpu_count: gpus,
    preferred_gpus: preferred,
    from: isNow ? undefined : new Date(from).toISOString(),
    until: new Date(to).toISOString(),
  };
}

const send = (body: CreateReservationRequest) => bodyOf(api.POST("/berth/v1/reservations", { body }));

function priceOf({ host: { lanes }, gpus, preferred, from, to }: ReservationDraft): number {
  const lane = lanes.find(({ uuid }) => uuid === preferred[0]) ?? lanes[0];
  return (gpus * (lane.rate_micro_usd_per_hour ?? 0) * (to - from)) / hour;
}

function Summary({ wish }: { wish: ReservationDraft }) {
  const price = priceOf(wish);
  return (
    <div>
      <b>
        {count(wish.gpus, "GPU")} on {wish.host.name}
      </b>
      <p class="soft">
        {when(wish.from)} to {when(wish.to)}
      </p>
      {price > 0 && <p class="soft">{money(price)} if fully used</p>}
    </div>
  );
}

/**
 * Previews how the reservation would affect other runs, and shows the Reserve button.
 * Users who can't make reservations get a command to send to an admin instead.
 */
function Outcome({ wish, holder, onReserved }: { wish: ReservationDraft; holder: Holder; onReserved: () => Promise<unknown> }) {
  const request = requestOf(wish, holder);
  const dryRun = useResource(() => send({ ...request, dry_run: true }), [JSON.stringify(request)]);
  const result = dryRun.value.value;
  const error = dryRun.error.value;

  const command = error?.code === "denied" ? error.command : undefined;
  if (command && !me.value?.cluster_admin) {
    return (
      <div class="stack">
        <p>Only cluster admins can reserve GPUs. Ask one to run:</p>
        <CopyLine text={command} />
        {!request.from && (
          <p>
            You don't need a reservation to use free GPUs now. Just <a href={href("create")}>start a run</a>.
          </p>
        )}
      </div>
    );
  }

  const reserve = async () => {
    const { name } = await send(requestOf(wish, holder));
    toast(`Reserved ${count(wish.gpus, "GPU")} on ${wish.host.name} (${name})`);
    await onReserved();
  };

  const preempted = result?.in_the_way?.map((run) => `${run.instance_name} (${run.user})`) ?? [];
  return (
    <div class="stack outcome">
      <Failure error={error} />
      {preempted.length > 0 && <p class="warn">This reservation will preempt {listOf(preempted)} when it starts.</p>}
      {result?.note && <p class="warn">Note: {result.note}</p>}
      {me.value?.cluster_admin && (
        <Action kind="primary" disabled={!result} run={reserve}>
          Reserve
        </Action>
      )}
    </div>
  );
}

interface QuickReserveProps {
  wish: ReservationDraft;
  /** Whether the user has finished dragging. */
  isFinished: boolean;
  /** Opens the full dialog. */
  onChange: () => void;
  onReserved: () => Promise<unknown>;
}

export function QuickReserve({ wish, isFinished, onChange, onReserved }: QuickReserveProps) {
  return (
    <div class="stack quick-reserve" role="group" aria-label="Reserve GPUs">
      <Summary wish={wish} />
      {isFinished && <Outcome wish={wish} holder={ownHolder()} onReserved={onReserved} />}
      {isFinished && (
        <button type="button" onClick={onChange}>
          {me.value?.cluster_admin ? "More options…" : "Edit…"}
        </button>
      )}
    </div>
  );
}

/** Formats a time as the value of a datetime-local input. */
function localInputValue(time: number): string {
  const zoneOffset = new Date(time).getTimezoneOffset() * minute;
  return new Date(time - zoneOffset).toISOString().slice(0, "YYYY-MM-DDTHH:MM".length);
}

interface ReserveDialogProps {
  wish: ReservationDraft;
  hosts: ChartNode[];
  onReserved: () => Promise<unknown>;
  onClose: () => void;
}

export function ReserveDialog({ wish: initial, hosts, onReserved, onClose }: ReserveDialogProps) {
  const form = useSignal({
    host: initial.host.id,
    gpus: String(initial.gpus),
    from: localInputValue(initial.from),
    to: localInputValue(initial.to),
    user: me.value?.user ?? "",
    workspace: defaultWorkspace(),
    name: "",
  });

  const firstInput = useRef<HTMLInputElement>(null);
  useEffect(() => {
    requestAnimationFrame(() => firstInput.current?.focus());
  }, []);

  // bind returns the props that connect an input to one of the form's fields.
  const values = form.value;
  const bind = (name: keyof typeof values) => ({
    name,
    value: values[name],
    onInput: ({ currentTarget }: Event) => {
      form.value = { ...form.value, [name]: (currentTarget as HTMLInputElement).value };
    },
  });

  const host = hosts.find(({ id }) => id === values.host) ?? initial.host;
  const wish = {
    host,
    gpus: Number(values.gpus),
    preferred: initial.preferred,
    from: Date.parse(values.from),
    to: Date.parse(values.to),
  };

  const isValidGpuCount = Number.isInteger(wish.gpus) && wish.gpus >= 1 && wish.gpus <= host.lanes.length;
  const gpuProblem = isValidGpuCount ? undefined : `Enter a number from 1 to ${host.lanes.length}.`;
  const fromProblem = Number.isFinite(wish.from) ? undefined : "Enter a date and time.";
  const toProblem = wish.to > (wish.from || 0) ? undefined : "End time must be after the start time.";
  const isValid = !gpuProblem && !fromProblem && !toProblem;

  return (
    <Dialog title="Reserve GPUs" onClose={onClose}>
      <div class="content">
        <div class="reserve-fields">
          <Field label="GPUs" problem={gpuProblem}>
            <input ref={firstInput} type="number" min={1} max={host.lanes.length} {...bind("gpus")} />
          </Field>
          <Field label="Node">
            <select {...bind("host")}>
              {hosts.map((one) => (
                <option key={one.id} value={one.id}>
                  {one.name}, {hardwareOf(one)}
                </option>
              ))}
            </select>
          </Field>
          <Field label="From" problem={fromProblem}>
            <input type="datetime-local" {...bind("from")} />
          </Field>
          <Field label="Until" problem={toProblem}>
            <input type="datetime-local" {...bind("to")} />
          </Field>
          <Field label="Reserve for">
            <input type="text" placeholder="Everyone in the workspace" autocapitalize="none" {...bind("user")} />
          </Field>
          <Field label="Workspace">
            <select {...bind("workspace")}>
              {openWorkspaces().map(({ slug }) => (
                <option key={slug}>{slug}</option>
              ))}
            </select>
          </Field>
          <Field label="Name" hint="Visible to all users.">
            <input type="text" placeholder="e.g. thesis" autocapitalize="none" {...bind("name")} />
          </Field>
        </div>
        {isValid && (
          <div class="stack">
            <Summary wish={wish} />
            <p class="small soft">
              You only pay for reserved GPUs while you use them. Other users' runs can start on them only if they'll
              finish before the reservation begins.
            </p>
            <Outcome
              wish={wish}
              holder={{ user: values.user.trim(), workspace: values.workspace, name: values.name.trim() }}
              onReserved={() => onReserved().then(onClose)}
            />
          </div>
        )}
      </div>
    </Dialog>
  );
}
