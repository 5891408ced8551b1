// What a screen shows in place of data: while it loads, when there is none, and after an error.
import type { ComponentChildren } from "preact";
import type { ApiError } from "../api";
import { inLocalTime } from "../format";
import { isStale } from "../live";
import type { Resource } from "../resource";
import { href } from "../router";

/** A placeholder for text that is still loading. Numeric sizes are in pixels. */
export function Skeleton({ width, height }: { width: number | string; height?: number | string }) {
  const length = (value?: number | string) => (typeof value === "number" ? `${value}px` : value);
  return <i class="bone" role="img" aria-label="Loading" style={{ width: length(width), height: length(height) }} />;
}

/** Takes the place of an empty list, to say why it's empty and what to do. */
export const Empty = ({ children }: { children: ComponentChildren }) => <p class="empty">{children}</p>;

/** Shows an error's message, or nothing if there is no error. */
export function Failure({ error }: { error: Error | undefined }) {
  if (!error) return null;

  const needsSecret = (error as ApiError).command?.startsWith("berth secret set");
  return (
    <p class="failure" role="alert">
      {inLocalTime(error.message)} {needsSecret && <a href={href("people?tab=secrets")}>Manage secrets</a>}
    </p>
  );
}

/** Explains why a resource couldn't be loaded, with a button to try again. */
export function Problem({ of }: { of: Resource<unknown> }) {
  if (!of.error.value) return null;

  // The page already reports a lost connection, so old data doesn't need a second message.
  if (isStale.value && of.value.value !== undefined) return null;

  return (
    <div class="problem">
      <Failure error={of.error.value} />
      <button type="button" class="small" onClick={of.refresh}>
        Try again
      </button>
    </div>
  );
}
