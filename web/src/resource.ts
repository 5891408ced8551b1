// API data that can be refetched.
import { type Signal, signal } from "@preact/signals";
import { ApiError } from "./api";
import type { Event } from "./model";

/** Receives events. "reconnected" means that some events may have been missed. */
export type Listener = (event: Event | "reconnected") => void;

/** Data from the API. During a refresh, and after a failed one, value keeps the previous data. */
export interface Resource<T> {
  value: Signal<T | undefined>;
  error: Signal<ApiError | undefined>;
  refresh: () => Promise<void>;
}

/** Wraps load in a Resource. Nothing is fetched until the first call to refresh. */
export function createResource<T>(load: () => Promise<T>): Resource<T> {
  const resource: Resource<T> = { value: signal(undefined), error: signal(undefined), refresh };

  // Requests are numbered, so that a slow response can't overwrite a newer one.
  let lastSent = 0;
  let lastReceived = 0;

  async function refresh() {
    lastSent++;
    const requestNumber = lastSent;

    const receive = (value: T | undefined, error: ApiError | undefined) => {
      if (requestNumber < lastReceived) return;
      lastReceived = requestNumber;

      if (!error) resource.value.value = value;
      resource.error.value = error;
    };

    try {
      receive(await load(), undefined);
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      receive(undefined, error);
    }
  }

  return resource;
}
