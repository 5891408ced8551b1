// Stopping instances, with Undo.
import { signal } from "@preact/signals";
import { useEffect } from "preact/hooks";
import { api, bodyOf } from "../api";
import { count, listOf } from "../format";
import type { Instance } from "../model";
import { isMe } from "../people";
import { Dialog } from "./controls";
import { isSleeping } from "./status";
import { toast } from "./toasts";

/** The open question about the instances of other users. */
const question = signal<{ instances: Instance[]; answer: (isYes: boolean) => void } | undefined>(undefined);

const paramsOf = ({ id, workspace }: Instance) => ({ params: { path: { id }, query: { workspace } } });

const nameOf = (instances: Instance[]) =>
  instances.length > 3 ? count(instances.length, "run") : listOf(instances.map(({ name }) => name));

/**
 * Stops instances at once, and offers to start them again. The work of another user ends only after a question,
 * as on the command line. If the server refuses a stop, the other instances still stop, and the error is thrown.
 */
export async function stopWithUndo(instances: Instance[]) {
  if (instances.some(({ owner }) => !isMe(owner))) {
    const isYes = await new Promise<boolean>((answer) => (question.value = { instances, answer }));
    question.value = undefined;
    if (!isYes) return;
  }
  const answers = await Promise.allSettled(
    instances.map((instance) => bodyOf(api.POST("/berth/v1/instances/{id}/stop", paramsOf(instance)))),
  );
  const stopped = instances.filter((_, at) => answers[at].status === "fulfilled");
  if (stopped.length > 0)
    toast(`Stopped ${nameOf(stopped)}. Files are kept.`, { detail: whatUndoDoes(stopped), undo: () => startAgain(stopped) });
  for (const answer of answers) if (answer.status === "rejected") throw answer.reason;
}

async function startAgain(instances: Instance[]) {
  await Promise.all(instances.map((instance) => bodyOf(api.POST("/berth/v1/instances/{id}/start", paramsOf(instance)))));
  toast(`Restarting ${nameOf(instances)}`);
}

/** Undo is a new start: the processes and the place in the queue don't come back, and the GPUs may be taken. */
function whatUndoDoes(instances: Instance[]): string {
  if (instances.some(({ job_array }) => job_array))
    return "Undo requeues every job that didn't succeed.";
  if (instances.every(({ service }) => service)) return "Requests no longer wake it. Undo starts it once resources are available.";
  if (instances.every(({ status }) => status === "PENDING")) return "Undo requeues it as a new run.";
  if (instances.some(({ kind }) => kind === "job")) return "Undo reruns the command from the beginning once resources are available.";
  return "Undo restarts it once resources are available. In-memory state is lost.";
}

/** The question before a stop. The frame shows this component once. */
export function StopQuestion() {
  useEffect(() => () => void (question.value = undefined), []); // the next user has other runs
  return question.value ? <Question {...question.value} /> : null;
}

function Question({ instances, answer }: NonNullable<typeof question.value>) {
  const others = instances.filter(({ owner }) => !isMe(owner));
  return (
    <Dialog title={`Stop ${nameOf(instances)}?`} onClose={() => answer(false)}>
      <div class="content">
        <p>
          {nameOf(others)} {others.length === 1 ? "belongs" : "belong"} to {listOf([...new Set(others.map(({ owner }) => owner))])}.{" "}
          {instances.every(isSleeping) ? "Requests will no longer wake it." : "This stops all running processes."} Files are kept.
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
