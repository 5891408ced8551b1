// Keeps data in sync with the cluster. A single event stream reports what changed, and the page refetches only
// those objects. Nothing is refetched while the page is hidden.
import { computed, signal } from "@preact/signals";
import { useEffect, useMemo } from "preact/hooks";
import { api, bodyOf } from "./api";
import { type CollectionOptions, collectionUpdater } from "./collection";
import type { Event } from "./model";
import { showNotification } from "./notifications";
import { createResource, type Listener, type Resource } from "./resource";
import { isServerAnswering } from "./session";
import { throttled } from "./throttle";

const reconnectDelayMs = 2000;
const pollIntervalMs = 10_000;
const connectionTimeoutMs = 15_000;

/**
 * A position in the event stream is "INDEX.NUMBER": the index of an entry in the cluster's Raft log, and the number
 * of an event within that entry. This is the highest possible NUMBER.
 */
const maxEventNumber = 2 ** 32 - 1;

/** When the event stream broke, in milliseconds since the epoch, or undefined while it's connected. */
export const staleSince = signal<number | undefined>(undefined);

/** Whether the page shows old data because the connection is lost. */
export const isStale = computed(() => staleSince.value !== undefined);

/** The time in milliseconds, for labels like "5m ago". It updates every 10 seconds while the page is visible. */
export const now = signal(Date.now());

const listeners = new Set<Listener>();
const pollers = new Set<() => void>();

/** Adds a listener, and returns a function that removes it. */
function listen(listener: Listener): () => void {
  listeners.add(listener);
  return () => {
    listeners.delete(listener);
  };
}

/**
 * Opens the event stream, and returns a function that closes it. If the connection drops, the stream resumes after
 * the last event it received, so that no notification is lost.
 */
export function connect() {
  let stream: EventSource | undefined;
  let position: string | undefined;
  let closed = false;

  const retry = () => {
    staleSince.value ??= Date.now();
    stream?.close();
    setTimeout(open, reconnectDelayMs);
  };

  async function open() {
    if (closed) return;

    // Browsers don't say why the server refused a stream, so send an ordinary request first. If the session has
    // expired, that brings up the sign-in screen.
    const request = api.GET("/berth/v1/me");
    const identity = await bodyOf(request).catch(() => undefined);
    if (closed) return;
    if (!identity) return retry();

    // The first stream starts after all events of the current log entry, whose index is in a response header.
    if (position === undefined) {
      const { response } = await request;
      position = `${response.headers.get("X-Berth-Index")}.${maxEventNumber}`;
    }

    stream = new EventSource(`/berth/v1/events/stream?after=${position}`);
    stream.onopen = () => {
      // Refetch on the first connection too, because a screen may hold data from before the stream's start.
      publish("reconnected");
      staleSince.value = undefined;
    };
    stream.onerror = retry;
    stream.onmessage = (message) => {
      const event: Event = JSON.parse(message.data);
      position = event.id;
      showNotification(event); // even while the page is hidden
      publish(event);
    };
  }

  void open();
  return () => {
    closed = true;
    stream?.close();
  };
}

/** Passes an event to all listeners. "reconnected" tells them to refetch everything. */
const publish: Listener = (event) => {
  if (document.hidden) return; // everything is refetched when the page becomes visible

  // Advance the clock, so that the event doesn't appear to be in the future.
  if (Date.now() - now.value > 1000) now.value = Date.now();

  listeners.forEach((listener) => listener(event));
};

/**
 * Whether the data is stale because checkConnection got no answer, rather than because the stream reported an error.
 * In that case the stream doesn't reconnect, so it's up to checkConnection to notice when the server is back.
 */
let lostSilently = false;

/** Checks that the server still responds. The stream reports no error if the network or server just goes quiet. */
async function checkConnection() {
  if (listeners.size === 0) return;

  const isStreamReconnecting = isStale.value && !lostSilently;
  if (isStreamReconnecting) return;

  // Checks can overlap. Only an answer to a check that started after the loss shows that the server is back.
  const startedAfterLoss = lostSilently;
  const startedAt = Date.now();
  const reachable = await isServerAnswering(connectionTimeoutMs);

  const isNewlyLost = !reachable && !isStale.value;
  const isBack = reachable && startedAfterLoss;
  if (isNewlyLost) {
    lostSilently = true;
    staleSince.value = startedAt;
  } else if (isBack) {
    lostSilently = false;
    staleSince.value = undefined;
    publish("reconnected");
  }
}

setInterval(() => {
  if (document.hidden) return;

  now.value = Date.now();
  pollers.forEach((poll) => poll());
  void checkConnection();
}, pollIntervalMs);

document.addEventListener("visibilitychange", () => {
  if (document.hidden) return;

  now.value = Date.now();
  publish("reconnected");
});

/** When useResource refetches its data. */
interface Options {
  /** Reports whether an event changes the data. If it's omitted, events never trigger a refetch. */
  changedBy?: (event: Event) => boolean;
  /** Whether to refetch every 10 seconds, for values that change without an event. */
  polls?: boolean;
}

/** Returns a changedBy function that matches the events whose type starts with one of the prefixes. */
export const eventsOf =
  (...prefixes: string[]) =>
  (event: Event) =>
    prefixes.some((prefix) => event.type.startsWith(prefix));

/** Loads data when a component mounts or its keys change, and again after each event that changes the data. */
export function useResource<T>(load: () => Promise<T>, keys: unknown[], options: Options = {}): Resource<T> {
  const resource = useMemo(() => createResource(load), keys);

  useEffect(() => {
    void resource.refresh();

    const refreshSoon = throttled(resource.refresh);
    const stopListening = listen((event) => {
      if (event === "reconnected" || options.changedBy?.(event)) refreshSoon();
    });
    if (options.polls) pollers.add(resource.refresh);

    return () => {
      stopListening();
      pollers.delete(resource.refresh);
    };
  }, [resource]);

  return resource;
}

/** Keeps a potentially long list up to date by refetching only the objects that changed. */
export function useCollection<T>(options: CollectionOptions<T>, keys: unknown[]): Resource<T[]> {
  const resource = useMemo(() => createResource(options.all), keys);

  useEffect(() => {
    void resource.refresh();
    return listen(collectionUpdater(resource, options));
  }, [resource]);

  return resource;
}
