// Data from the API that can be read again.
import { type Signal, signal } from "@preact/signals";
import { ApiError } from "./api";
import type { Event } from "./model";

/** Gets events. "reconnected" means that events may be missing. */
export type Listener = (event: Event | "reconnected") => void;

/** Data from the API. While new data is being read, value keeps the old data. */
export interface Resource<T> {
  value: Signal<T | undefined>;
  error: Signal<ApiError | undefined>;
  refresh: () => Promise<void>;
}

export function createResource<T>(load: () => Promise<T>): Resource<T> {
  const resource: Resource<T> = { value: signal(undefined), error: signal(undefined), refresh };
  let sent = 0;
  let received = 0; // the number of the latest request with an answer
  async function refresh() {
    const request = ++sent;
    const receive = (value: T | undefined, error: ApiError | undefined) => {
      if (request < received) return; // a later request has newer data
      received = request;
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
