// Data that follows the cluster. One stream of events says what has changed, and the page then reads
// only these objects again. A hidden page reads nothing.
import { computed, signal } from "@preact/signals";
import { useEffect, useMemo } from "preact/hooks";
import { api, bodyOf } from "./api";
import { type CollectionOptions, collectionUpdater } from "./collection";
import type { Event } from "./model";
import { showNotification } from "./notifications";
import { createResource, type Listener, type Resource } from "./resource";
import { isServerAnswering } from "./session";
import { throttled } from "./throttle";

/** The time at which the stream of events broke, in ms; undefined while events arrive. */
export const staleSince = signal<number | undefined>(undefined);

/** Whether the page shows old data, because the connection is lost. */
export const isStale = computed(() => staleSince.value !== undefined);

/** The time for texts such as "5 min ago", in ms. The value changes every 10 s while the page is visible. */
export const now = signal(Date.now());

const listeners = new Set<Listener>();
const tickers = new Set<() => void>();

/** Adds a listener, and returns a function that removes the listener. */
function listen(listener: Listener): () => void {
  listeners.add(listener);
  return () => void listeners.delete(listener);
}

/**
 * Opens the stream of events. After a lost connection, the stream continues behind the last event, so that no
 * notification is lost. Returns a function that closes the stream.
 */
export function connect() {
  let stream: EventSource | undefined;
  let position: string | undefined;
  let isClosed = false;
  const retry = () => {
    staleSince.value ??= Date.now();
    stream?.close();
    setTimeout(open, 2000);
  };
  async function open() {
    if (isClosed) return;
    // Browsers don't say why the server has refused a stream. If the session has ended, this request shows the sign-in.
    const request = api.GET("/berth/v1/me");
    const hasAnswer = await bodyOf(request).catch(() => undefined);
    if (isClosed) return;
    if (!hasAnswer) return retry();
    // A position is "INDEX.NUMBER": the index of an entry of the Raft log, and the number of an event of this entry.
    position ??= `${(await request).response.headers.get("X-Berth-Index")}.${2 ** 32 - 1}`; // behind all events of this log index
    stream = new EventSource(`/berth/v1/events/stream?after=${position}`);
    stream.onopen = () => {
      publish("reconnected"); // also the first time: a screen may have read its data before the position of the stream
      staleSince.value = undefined;
    };
    stream.onerror = retry;
    stream.onmessage = (message) => {
      const event: Event = JSON.parse(message.data);
      position = event.id;
      showNotification(event); // also while the page is hidden
      publish(event);
    };
  }
  void open();
  return () => {
    isClosed = true;
    stream?.close();
  };
}

const publish: Listener = (event) => {
  if (document.hidden) return; // a page that becomes visible reads everything again
  if (Date.now() - now.value > 1000) now.value = Date.now(); // the time of the event isn't in the future
  listeners.forEach((listener) => listener(event));
};

/** Whether only checkConnection knows that the connection is lost. */
let isSilent = false;

/** A stream reports no error when the network or the server silently stops, so the page asks the server. */
async function checkConnection() {
  if (listeners.size === 0 || (isStale.value && !isSilent)) return;
  const since = Date.now();
  const wasSilent = isSilent;
  const hasAnswer = await isServerAnswering(15_000);
  if (!hasAnswer && !isStale.value) {
    isSilent = true;
    staleSince.value = since;
  }
  if (!hasAnswer || !wasSilent) return;
  isSilent = false;
  staleSince.value = undefined;
  publish("reconnected");
}

setInterval(() => {
  if (document.hidden) return;
  now.value = Date.now();
  tickers.forEach((tick) => tick());
  void checkConnection();
}, 10_000);

document.addEventListener("visibilitychange", () => {
  if (document.hidden) return;
  now.value = Date.now();
  publish("reconnected");
});

interface Options {
  /** Says whether an event changes the data. Without this function, events change nothing. */
  changedBy?: (event: Event) => boolean;
  /** Reads the data every 10 s, for values that cause no events. */
  polls?: boolean;
}

/** Returns a function for changedBy: it finds the events whose type begins with one of the prefixes. */
export const eventsOf =
  (...prefixes: string[]) =>
  (event: Event) =>
    prefixes.some((prefix) => event.type.startsWith(prefix));

/** Reads data when a component appears, and again after each event that changes the data. */
export function useResource<T>(load: () => Promise<T>, keys: unknown[], options: Options = {}): Resource<T> {
  const resource = useMemo(() => createResource(load), keys);
  useEffect(() => {
    void resource.refresh();
    const soon = throttled(resource.refresh);
    const stop = listen((event) => {
      if (event === "reconnected" || options.changedBy?.(event)) soon();
    });
    if (options.polls) tickers.add(resource.refresh);
    return () => {
      stop();
      tickers.delete(resource.refresh);
    };
  }, [resource]);
  return resource;
}

/** Keeps a list that can be long up to date by reading only the changed objects. */
export function useCollection<T>(options: CollectionOptions<T>, keys: unknown[]): Resource<T[]> {
  const resource = useMemo(() => createResource(options.all), keys);
  useEffect(() => {
    void resource.refresh();
    return listen(collectionUpdater(resource, options));
  }, [resource]);
  return resource;
}
