// Buttons that start, stop, restart and delete an instance, or change its settings and the time of its deletion.
// An array is a set of similar jobs. The instance that stands for the whole array has job_array; each member has its id in array.
import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { api, bodyOf } from "../api";
import { about, berth } from "../commands";
import { gangId, isPart } from "../gangs";
import { mayChange, me } from "../me";
import type { Instance } from "../model";
import { Confirm } from "./confirm";
import { Action, Dialog } from "./controls";
import { Command } from "./copy";
import { Menu } from "./menu";
import { deletionTime, filesAfterDeletion, Lifetime } from "./retention";
import { Settings } from "./settings";
import { isSleeping, statusOf } from "./status";
import { stopWithUndo } from "./stop";

interface LifecycleProps {
  instance: Instance;
  /** Called with the answer of the server after each change. */
  onChange?: () => void;
}

interface MoreActionsProps extends LifecycleProps {
  /** Whether the menu also has Stop or Start. */
  hasStop?: boolean;
  /** Returns more items for the top of the menu. */
  extra?: (close: () => void) => ComponentChildren;
}

/** The buttons that apply to the status of an instance. Users who may not change the instance see none. */
export function Lifecycle({ instance, onChange, extra }: MoreActionsProps) {
  if (!mayChange(instance) || instance.deleted_at) return null;
  return (
    <>
      <StartOrStop instance={instance} onChange={onChange} isPrimary={instance.kind !== "job" && !instance.remedy && !isSleeping(instance)} />
      <MoreActions instance={instance} onChange={onChange} extra={extra} />
    </>
  );
}

const isStarted = ({ desired, status }: Instance) => desired === "running" && (status === "RUNNING" || status === "PENDING");

/**
 * Stop happens at once, and can be undone. A sleeping service has both buttons: Stop keeps requests from waking it.
 * A job that succeeded has no Start, which would overwrite its results. "Rerun…" submits a copy instead.
 */
function StartOrStop({ instance, onChange, isPrimary }: LifecycleProps & { isPrimary?: boolean }) {
  const counts = instance.job_array?.counts;
  const notSucceeded = counts ? counts.failed + counts.cancelled : 0;
  const startIt = () => start(instance).then(onChange);
  return (
    <>
      {(isStarted(instance) || isSleeping(instance)) && <Action run={() => stopWithUndo([instance]).then(onChange)}>Stop</Action>}
      {!isStarted(instance) && !counts && statusOf(instance) !== "SUCCEEDED" && (
        <Action kind={isPrimary && instance.status !== "RUNNING" ? "primary" : "plain"} run={startIt}>
          Start
        </Action>
      )}
      {notSucceeded > 0 && <Action run={startIt}>Retry {notSucceeded} unfinished</Action>}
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

/** A button that gives an instance more of what its run had too little of, and starts the instance again. */
export function GiveMore({ instance, onChange }: LifecycleProps) {
  const { remedy } = instance;
  if (!remedy || !mayChange(instance)) return null;
  const isRunning = instance.status === "RUNNING";
  const run = async () => {
    // The field "resources.memory_mib" becomes { resources: { memory_mib: value } }.
    const body = remedy.field.split(".").reduceRight<unknown>((value, name) => ({ [name]: value }), remedy.value) as object;
    await bodyOf(api.PATCH("/berth/v1/instances/{id}", { params: { path: { id: instance.array ?? gangId(instance) } }, body })); // a member changes with its array
    await verbs[isRunning ? "restart" : "start"](instance);
    onChange?.();
  };
  if (!isRunning)
    return (
      <Action kind="primary" run={run}>
        Start with {remedy.amount}
      </Action>
    );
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

/** The menu with the rarer changes. The dialogs are outside of the menu, because a closed menu has no content. */
export function MoreActions({ instance, onChange, hasStop, extra }: MoreActionsProps) {
  const dialog = useSignal<"" | "restart" | "remove" | "lifetime" | "settings">("");
  if (!mayChange(instance) || instance.deleted_at || (isPart(instance) && !hasStop)) return null;
  const close = () => (dialog.value = "");
  const change = (verb: Verb) => () => verbs[verb](instance).then(onChange).then(close);
  const items = (closeMenu: () => void) => {
    const item = (name: typeof dialog.value, text: string) => (
      <button type="button" class={name === "remove" ? "danger" : undefined} onClick={() => (closeMenu(), (dialog.value = name))}>
        {text}
      </button>
    );
    return (
      <>
        {extra?.(closeMenu)}
        {hasStop && <StartOrStop instance={instance} onChange={() => (closeMenu(), onChange?.())} />}
        {!isPart(instance) && (
          <>
            {isStarted(instance) && instance.status === "RUNNING" && item("restart", "Restart")}
            {item("settings", "Edit")}
            {item("lifetime", deletionTime(instance) ? "Extend expiration" : "Set expiration")}
            {item("remove", "Delete")}
          </>
        )}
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
      {(dialog.value === "restart" || dialog.value === "remove") && (
        <Question instance={instance} verb={dialog.value} run={change(dialog.value)} onClose={close} />
      )}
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

/** Says what an action ends, and asks for a confirmation. */
function Question({ instance, verb, run, onClose }: QuestionProps) {
  const { name, owner, status } = instance;
  const title = `${titles[verb]} ${name}`;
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
        <Command text={berth(verb === "remove" ? "rm" : verb, instance)} />
        <footer>
          <Action kind="danger" run={run}>
            {title}
          </Action>
        </footer>
      </div>
    </Dialog>
  );
}
