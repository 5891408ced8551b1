// Stopping instances, with Undo, and putting services to sleep.
import { signal } from "@preact/signals";
import { useEffect } from "preact/hooks";
import { api, bodyOf } from "../api";
import { count, listOf } from "../format";
import type { Instance } from "../model";
import { isMe } from "../people";
import { Dialog } from "./controls";
import { toast } from "./toasts";

interface QuestionProps {
  instances: Instance[];
  answer: (confirmed: boolean) => void;
}

/** The pending confirmation for stopping other users' instances, if there is one. */
const question = signal<QuestionProps | undefined>(undefined);

const paramsOf = ({ id, workspace }: Instance) => ({ params: { path: { id }, query: { workspace } } });
const stop = (instance: Instance) => bodyOf(api.POST("/berth/v1/instances/{id}/stop", paramsOf(instance)));
const start = (instance: Instance) => bodyOf(api.POST("/berth/v1/instances/{id}/start", paramsOf(instance)));

const nameOf = (instances: Instance[]) =>
  instances.length > 3 ? count(instances.length, "run") : listOf(instances.map(({ name }) => name));

/**
 * Stops instances immediately, and offers to start them again. As in the CLI, stopping someone else's work needs
 * confirmation. If the server refuses to stop one instance, the others are still stopped before the error is thrown.
 */
export async function stopWithUndo(instances: Instance[]) {
  if (instances.some(({ owner }) => !isMe(owner))) {
    const confirmed = await askToStop(instances);
    if (!confirmed) return;
  }

  const results = await Promise.allSettled(instances.map(stop));

  const stopped = instances.filter((_, index) => results[index].status === "fulfilled");
  if (stopped.length > 0) {
    toast(`Stopped ${nameOf(stopped)}. Files are kept.`, {
      detail: whatUndoDoes(stopped),
      undo: () => startAgain(stopped),
    });
  }

  for (const result of results) {
    if (result.status === "rejected") throw result.reason;
  }
}

/** Puts a service to sleep. It needs no confirmation or Undo, because no request is lost. */
export async function sleep(instance: Instance) {
  await bodyOf(api.POST("/berth/v1/instances/{id}/sleep", paramsOf(instance)));
  toast(`${instance.name} will sleep until the next request.`);
}

/** Frees the GPUs of an idle instance. A service goes to sleep, because stopping it would lock out its callers. */
export const releaseIdle = (instance: Instance) => (instance.service ? sleep(instance) : stopWithUndo([instance]));

/** Shows the confirmation dialog, and waits for the user's answer. */
async function askToStop(instances: Instance[]): Promise<boolean> {
  const confirmed = await new Promise<boolean>((answer) => {
    question.value = { instances, answer };
  });
  question.value = undefined;
  return confirmed;
}

async function startAgain(instances: Instance[]) {
  await Promise.all(instances.map(start));
  toast(`Restarting ${nameOf(instances)}`);
}

/**
 * Returns a sentence for the toast about what Undo does. Undo is a fresh start: it restores neither the processes
 * nor the place in the queue, and someone else may have taken the GPUs by then.
 */
function whatUndoDoes(instances: Instance[]): string {
  if (instances.some(({ job_array }) => job_array)) {
    return "Undo requeues every job that didn't succeed.";
  }
  if (instances.every(({ service }) => service)) {
    return "Requests no longer wake it. Undo starts it once resources are available.";
  }
  if (instances.every(({ status }) => status === "PENDING")) {
    return "Undo requeues it as a new run.";
  }
  if (instances.some(({ kind }) => kind === "job")) {
    return "Undo reruns the command from the beginning once resources are available.";
  }
  return "Undo restarts it once resources are available. In-memory state is lost.";
}

/** Shows the confirmation dialog for stopWithUndo. It's rendered once, in the app's frame. */
export function StopQuestion() {
  // Drop the question on sign-out, so that the next user doesn't see it.
  useEffect(() => {
    return () => {
      question.value = undefined;
    };
  }, []);

  return question.value ? <Question {...question.value} /> : null;
}

function Question({ instances, answer }: QuestionProps) {
  const others = instances.filter(({ owner }) => !isMe(owner));
  const owners = [...new Set(others.map(({ owner }) => owner))];
  const verb = others.length === 1 ? "belongs" : "belong";
  const onlyServices = instances.every(({ service }) => service);
  const effect = onlyServices ? "Requests will no longer wake it." : "This stops all running processes.";

  return (
    <Dialog title={`Stop ${nameOf(instances)}?`} onClose={() => answer(false)}>
      <div class="content">
        <p>
          {nameOf(others)} {verb} to {listOf(owners)}. {effect} Files are kept.
        </p>
        <footer>
          <button type="button" class="danger" onClick={() => answer(true)}>
            Stop {nameOf(instances)}
          </button>
        </footer>
      </div>
    </Dialog>
  );
}
