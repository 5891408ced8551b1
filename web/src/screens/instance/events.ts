// The events of an instance, and the messages of the server as sentences.
import { api, listAll } from "../../api";
import { withWorkspace } from "../../commands";
import { inLocalTime } from "../../format";
import { useResource } from "../../live";
import type { Event, Instance } from "../../model";

/** Keeps the stored events of an instance up to date, the oldest first. */
export const useEvents = ({ id }: Instance) =>
  useResource(() => listAll<Event>((page) => api.GET("/berth/v1/events", { params: { query: { object: id, ...page } } })), [id], {
    changedBy: (event) => event.instance === id,
  });

/** Returns a server message as it is, but in local time and with commands that can be pasted. */
export const phrase = (message: string | undefined, { workspace }: Instance) => withWorkspace(workspace, inLocalTime(message));

/** Returns a message of the server as the end of a sentence. A message with a command gets no full stop, because people copy the command. */
export function clause(message: string | undefined, instance: Instance): string {
  const text = phrase(message, instance);
  return !text || /\bberth [a-z-]|[.!?]$/.test(text) ? text : `${text}.`;
}

/** Returns a message of the server as a sentence. A command, an identifier and the names of the instance, its owner and user stay lowercase. */
export const sentence = (message: string | undefined, instance: Instance, user?: string) =>
  clause(message, instance).replace(/^[a-z]+(?![\w/@-])/, (word) =>
    ["berth", "berthd", instance.name, instance.owner, user].includes(word) ? word : word[0].toUpperCase() + word.slice(1),
  );

/** Reports whether the message of a stopped run only names a user. A task of an array can end with its array instead. */
export const isStoppedByUser = (reason: string, { array }: Instance) => reason === "stop_requested" && !array;

export function describeEvent({ type, principal, message = "" }: Event, instance: Instance): string {
  if (type === "instance.created") return `Created from template ${instance.template.name}`;
  if (type === "run.stop_requested") return `Stopping (${phrase(message, instance)})`;
  if (type === "run.stopped") return "Stopped";
  if (type === "run.succeeded") return "Finished successfully";
  if (type === "run.failed") return `Failed: ${phrase(message, instance)}`;
  return sentence(message || type.replace(/[._]/g, " "), instance, principal).replace(/\.$/, "");
}
