// What a screen shows instead of data: while the data loads, if there is none, and after an error.
import type { ComponentChildren } from "preact";
import type { ApiError } from "../api";
import { inLocalTime } from "../format";
import { isStale } from "../live";
import type { Resource } from "../resource";
import { href } from "../router";

/** The place of a text that is still being read. Sizes are in pixels. */
export function Skeleton({ width, height }: { width: number | string; height?: number | string }) {
  const length = (value?: number | string) => (typeof value === "number" ? `${value}px` : value);
  return <i class="bone" role="img" aria-label="Loading" style={{ width: length(width), height: length(height) }} />;
}

/** What a screen shows instead of an empty list: why the list is empty, and what to do. */
export const Empty = ({ children }: { children: ComponentChildren }) => <p class="empty">{children}</p>;

/** An error with its message. */
export function Failure({ error }: { error: Error | undefined }) {
  if (!error) return null;
  return (
    <p class="failure" role="alert">
      {inLocalTime(error.message)} {(error as ApiError).command?.startsWith("berth secret set") && <a href={href("people?tab=secrets")}>Manage secrets</a>}
    </p>
  );
}

/** Says why data couldn't be read. While the frame reports a lost connection, old data needs no second message. */
export function Problem({ of }: { of: Resource<unknown> }) {
  if (!of.error.value || (isStale.value && of.value.value !== undefined)) return null;
  return (
    <div class="problem">
      <Failure error={of.error.value} />
      <button type="button" class="small" onClick={of.refresh}>
        Try again
      </button>
    </div>
  );
}
