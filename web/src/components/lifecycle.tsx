// Buttons that start, stop, restart and delete an instance, or change its settings and expiration.
//
// An instance is a notebook, service or job. Two kinds of jobs have parts, which are instances too: an array is a
// set of similar jobs called tasks, and a gang is a group of jobs, called ranks, that run together. An array has the
// field job_array, and each of its tasks has the array's ID in the field array.
import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { api, bodyOf } from "../api";
import { about, berth } from "../commands";
import { gangId, isPart } from "../gangs";
import { useResource } from "../live";
import { canChange, me } from "../me";
import type { Instance } from "../model";
import { Confirm } from "./confirm";
import { Action, Dialog } from "./controls";
import { Command } from "./copy";
import { Menu } from "./menu";
import { deletionTime, filesAfterDeletion, Lifetime } from "./retention";
import { Settings } from "./settings";
import { isSleeping, statusOf } from "./status";
import { sleep, stopWithUndo } from "./stop";

interface LifecycleProps {
  instance: Instance;
  /** Called after the server has accepted a change. */
  onChange?: () => void;
}

interface MoreActionsProps extends LifecycleProps {
  /** Whether the menu also offers Stop or Start. */
  hasStop?: boolean;
  /** Returns more items for the top of the menu. */
  extra?: (close: () => void) => ComponentChildren;
}

/** The buttons that apply in an instance's current status. Users who can't change the instance see none. */
export function Lifecycle({ instance, onChange, extra }: MoreActionsProps) {
  if (!canChange(instance) || instance.deleted_at) return null;

  // If the server suggests a remedy, such as more memory, the button that applies it (GiveMore) is primary instead.
  const startIsPrimary = instance.kind !== "job" && !instance.remedy && !isSleeping(instance);
  return (
    <>
      <StartOrStop instance={instance} onChange={onChange} isPrimary={startIsPrimary} />
      <MoreActions instance={instance} onChange={onChange} extra={extra} />
    </>
  );
}

/** Reports whether an instance is running or about to, and hasn't been asked to stop. */
const isStarted = ({ desired, status }: Instance) =>
  desired === "running" && (status === "RUNNING" || status === "PENDING");

/**
 * The Sleep, Stop and Start buttons. Stop takes effect immediately and can be undone.
 *
 * A sleeping service (one that stopped while idle, and starts on the next request) shows both Stop and Start, because
 * Stop keeps requests from waking it. A job that succeeded has no Start button, because running it again would
 * overwrite its results. "Rerun…" submits a copy instead.
 */
function StartOrStop({ instance, onChange, isPrimary }: LifecycleProps & { isPrimary?: boolean }) {
  // An array has a Retry button instead of Start, which runs its failed and canceled tasks again.
  const arrayCounts = instance.job_array?.counts;
  const unfinished = arrayCounts ? arrayCounts.failed + arrayCounts.cancelled : 0;

  const canStop = isStarted(instance) || isSleeping(instance);
  const canSleep = instance.service && isStarted(instance) && instance.reason !== "stopping";
  const canStart = !isStarted(instance) && !arrayCounts && statusOf(instance) !== "SUCCEEDED";
  const startKind = isPrimary && instance.status !== "RUNNING" ? "primary" : "plain";

  const onStop = () => stopWithUndo([instance]).then(onChange);
  const onSleep = () => sleep(instance).then(onChange);
  const onStart = () => start(instance).then(onChange);

  return (
    <>
      {canSleep && <Action run={onSleep}>Sleep</Action>}
      {canStop && <Action run={onStop}>{instance.service ? "Stop and disable waking" : "Stop"}</Action>}
      {canStart && (
        <Action kind={startKind} run={onStart}>
          Start
        </Action>
      )}
      {unfinished > 0 && <Action run={onStart}>Retry {unfinished} unfinished</Action>}
    </>
  );
}

const paramsOf = ({ id, workspace }: Instance) => ({ params: { path: { id }, query: { workspace } } });

export const start = (instance: Instance) => bodyOf(api.POST("/berth/v1/instances/{id}/start", paramsOf(instance)));

const verbs = {
  start,
  restart: (instance: Instance) => bodyOf(api.POST("/berth/v1/instances/{id}/restart", paramsOf(instance))),
  remove: (instance: Instance) => bodyOf(api.DELETE("/berth/v1/instances/{id}", paramsOf(instance))),
};

type Verb = keyof typeof verbs;

/**
 * A button that applies the server's remedy for an instance that ran out of a resource, such as memory. It raises
 * the amount and starts the instance again.
 */
export function GiveMore({ instance, onChange }: LifecycleProps) {
  const { remedy } = instance;
  if (!remedy || !canChange(instance)) return null;

  const running = instance.status === "RUNNING";
  const run = async () => {
    // The field "resources.memory_mib" becomes { resources: { memory_mib: value } }.
    const fieldPath = remedy.field.split(".");
    const body = fieldPath.reduceRight<unknown>((value, name) => ({ [name]: value }), remedy.value) as object;

    // A task or rank can only be changed through its array or gang.
    const id = instance.array ?? gangId(instance);
    await bodyOf(api.PATCH("/berth/v1/instances/{id}", { params: { path: { id } }, body }));

    const startAgain = running ? verbs.restart : verbs.start;
    await startAgain(instance);
    onChange?.();
  };

  if (!running) {
    return (
      <Action kind="primary" run={run}>
        Start with {remedy.amount}
      </Action>
    );
  }

  return (
    <Confirm
      text={`Restart with ${remedy.amount}`}
      title={`Restart ${instance.name}?`}
      command={about(instance, remedy.command)}
      run={run}
    >
      This stops all processes in {instance.name}. Files are kept.
    </Confirm>
  );
}

type DialogName = "restart" | "remove" | "lifetime" | "settings";

/** The menu of less common actions. Its dialogs are rendered outside it, because a closed menu has no content. */
export function MoreActions({ instance, onChange, hasStop, extra }: MoreActionsProps) {
  const dialog = useSignal<DialogName | "">("");
  if (!canChange(instance) || instance.deleted_at) return null;
  if (isPart(instance) && !hasStop) return null; // tasks and ranks can only be started and stopped

  const close = () => (dialog.value = "");
  const applyAndClose = (verb: Verb) => verbs[verb](instance).then(onChange).then(close);
  const question = dialog.value === "restart" || dialog.value === "remove" ? dialog.value : undefined;

  // Menu calls this only while it's open.
  const items = (closeMenu: () => void) => {
    const openDialog = (name: DialogName) => {
      closeMenu();
      dialog.value = name;
    };
    const afterStartOrStop = () => {
      closeMenu();
      onChange?.();
    };
    const item = (name: DialogName, text: string) => (
      <button type="button" class={name === "remove" ? "danger" : undefined} onClick={() => openDialog(name)}>
        {text}
      </button>
    );

    const canRestart = isStarted(instance) && instance.status === "RUNNING";
    return (
      <>
        {extra?.(closeMenu)}
        {hasStop && <StartOrStop instance={instance} onChange={afterStartOrStop} />}
        {!isPart(instance) && (
          <>
            {canRestart && item("restart", "Restart")}
            {item("settings", "Edit")}
            {item("lifetime", deletionTime(instance) ? "Extend expiration" : "Set expiration")}
          </>
        )}
        {!instance.group && item("remove", "Delete")}
      </>
    );
  };

  return (
    <>
      <Menu text="•••" kind={hasStop ? "small icon" : "icon"} label={`More actions for ${instance.name}`}>
        {items}
      </Menu>
      {dialog.value === "lifetime" && <Lifetime instance={instance} onClose={close} onChange={onChange} />}
      {dialog.value === "settings" && <Settings instance={instance} onClose={close} onChange={onChange} />}
      {question && <Question instance={instance} verb={question} run={() => applyAndClose(question)} onClose={close} />}
    </>
  );
}

interface QuestionProps {
  instance: Instance;
  verb: Exclude<Verb, "start">;
  run: () => Promise<unknown>;
  onClose: () => void;
}

const titles = { restart: "Restart", remove: "Delete" };

/** Returns the unfinished jobs that need an instance's results, and what deleting it would mean for each. */
async function loadDependents({ id, workspace, kind }: Instance) {
  if (kind !== "job") return [];

  const request = { params: { path: { id: workspace } }, body: { instances: [id] } };
  const preview = await bodyOf(api.POST("/berth/v1/workspaces/{id}/preview-deletion", request));
  return preview.dependents ?? [];
}

/** A dialog that explains what a restart or deletion will do, and asks for confirmation. */
function Question({ instance, verb, run, onClose }: QuestionProps) {
  const { name, owner, status } = instance;
  const title = `${titles[verb]} ${name}`;
  const dependents = useResource(async () => (verb === "remove" ? loadDependents(instance) : []), [instance.id, verb]);
  const isLoading = !dependents.value.value && !dependents.error.value;

  return (
    <Dialog title={`${title}?`} onClose={onClose}>
      <div class="content">
        {owner !== me.value?.user && (
          <p>
            {name} belongs to {owner}.
          </p>
        )}
        {status === "RUNNING" && (
          <p>
            This stops all processes in {name}.{verb === "restart" && " Files are kept."}
          </p>
        )}
        {verb === "remove" && <p>{filesAfterDeletion(instance)}</p>}
        {dependents.value.value?.map(({ id, message }) => (
          <p key={id} class="warn">
            {message}.
          </p>
        ))}
        <Command text={berth(verb === "remove" ? "rm" : verb, instance)} />
        <footer>
          <Action kind="danger" run={run} disabled={isLoading}>
            {title}
          </Action>
        </footer>
      </div>
    </Dialog>
  );
}
