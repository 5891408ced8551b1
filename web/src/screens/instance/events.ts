// Loads an instance's events, and turns the server's messages into sentences.
import { api, listAll } from "../../api";
import { withWorkspace } from "../../commands";
import { inLocalTime } from "../../format";
import { useResource } from "../../live";
import type { Event, Instance } from "../../model";

const listEvents = (id: string) =>
  listAll<Event>((page) => api.GET("/berth/v1/events", { params: { query: { object: id, ...page } } }));

/** Loads an instance's stored events, oldest first, and keeps them up to date. */
export const useEvents = ({ id }: Instance) =>
  useResource(() => listEvents(id), [id], { changedBy: (event) => event.instance === id });

/** Returns a server message with its times in local time and its commands ready to paste. */
export const phrase = (message: string | undefined, { workspace }: Instance) =>
  withWorkspace(workspace, inLocalTime(message));

/**
 * Formats a server message as the end of a sentence, by adding a period. The period is left off if the message
 * contains a command, because people would copy it along with the command.
 */
export function clause(message: string | undefined, instance: Instance): string {
  const text = phrase(message, instance);
  const hasCommand = /\bberth [a-z-]/.test(text);
  const hasPunctuation = /[.!?]$/.test(text);
  if (!text || hasCommand || hasPunctuation) return text;
  return `${text}.`;
}

/** Matches a lowercase first word, unless it's the start of an identifier, path or address. */
const plainFirstWord = /^[a-z]+(?![\w/@-])/;

/**
 * Formats a server message as a full sentence. The first word is capitalized unless it's a command, an identifier, or
 * the name of the instance, its owner or the given user.
 */
export function sentence(message: string | undefined, instance: Instance, user?: string): string {
  const names = ["berth", "berthd", instance.name, instance.owner, user];
  return clause(message, instance).replace(plainFirstWord, (word) => {
    if (names.includes(word)) return word;
    return word[0].toUpperCase() + word.slice(1);
  });
}

/**
 * Reports whether a user stopped the run directly, in which case the server's message only names that user. It's false
 * for a task in a job array, because the task may have been stopped along with the whole array.
 */
export const isStoppedByUser = (reason: string, { array }: Instance) => reason === "stop_requested" && !array;

/** Returns a one-line description of an event. */
export function describeEvent({ type, principal, message = "" }: Event, instance: Instance): string {
  if (type === "instance.created") return `Created from template ${instance.template.name}`;
  if (type === "run.stop_requested") return `Stopping (${phrase(message, instance)})`;
  if (type === "run.stopped") return "Stopped";
  if (type === "run.succeeded") return "Finished successfully";
  if (type === "run.failed") return `Failed: ${phrase(message, instance)}`;

  const text = message || type.replace(/[._]/g, " ");
  return sentence(text, instance, principal).replace(/\.$/, "");
}
