// Small parts that all screens use.
import { signal, useSignal } from "@preact/signals";
import { cloneElement, type ComponentChildren, type JSX } from "preact";
import { useId, useLayoutEffect, useRef } from "preact/hooks";
import { ApiError } from "../api";
import { absolute, span, relative } from "../format";
import { isStale, now } from "../live";

/** A button that copies a text, such as an id or a command. */
export function Copy({ text, label }: { text: string; label?: string }) {
  const copied = useSignal(false);
  const copy = async () => {
    await copyText(text);
    copied.value = true;
    setTimeout(() => (copied.value = false), 1500);
  };
  return (
    <button
      type="button"
      class="copy"
      onClick={copy}
      title={`Copy: ${text}`}
      aria-label={copied.value ? "Copied" : `Copy ${label ?? text}`}
    >
      {copied.value ? "✓" : <CopyIcon />}
      {label && <span> {copied.value ? "Copied" : label}</span>}
    </button>
  );
}

/** Two sheets of paper. Many fonts lack a character for this icon. */
const CopyIcon = () => (
  <svg viewBox="0 0 16 16" width="14" height="14" fill="none" stroke="currentColor" stroke-width="1.4" aria-hidden="true">
    <rect x="5.5" y="5.5" width="8" height="8" rx="1.5" />
    <path d="M3.5 10.5h-.5a1 1 0 0 1-1-1V3a1 1 0 0 1 1-1h6.5a1 1 0 0 1 1 1v.5" />
  </svg>
);

/** Copies a text, also on pages without TLS, where browsers have no clipboard API. */
export async function copyText(text: string) {
  if (navigator.clipboard) return navigator.clipboard.writeText(text);
  const field = document.createElement("textarea");
  field.value = text;
  (document.querySelector("dialog:modal") ?? document.body).append(field); // an open dialog takes the focus from the rest of the page
  field.select();
  document.execCommand("copy");
  field.remove();
}

/** A command for the terminal, with a copy button. */
export function Command({ text }: { text: string }) {
  return (
    <span class="command">
      <code>{text}</code>
      <Copy text={text} />
    </span>
  );
}

/** A time as its distance from now. The exact time is in the tooltip. */
export function Time({ at }: { at: string | undefined }) {
  return (
    <time dateTime={at} title={absolute(at)}>
      {relative(at, Math.max(now.value, Date.now()))}
    </time>
  );
}

/** The time since something has begun, such as "5 min". The exact time is in the tooltip. */
export function Elapsed({ since }: { since: string | undefined }) {
  const start = Date.parse(since ?? "");
  if (!Number.isFinite(start)) return <>–</>;
  return (
    <time dateTime={since} title={`since ${absolute(since)}`}>
      {span(now.value - start)}
    </time>
  );
}

/** A share from 0 to 1 as a bar, with a text that says the same. */
export function Meter({ share, colour, children }: { share: number | undefined; colour?: string; children?: ComponentChildren }) {
  return (
    <span class="meter">
      <span class="track fades" aria-hidden="true">
        <i style={{ background: colour, width: `${Math.min(100, Math.max(0, 100 * (share ?? 0)))}%` }} />
      </span>
      {children && <span>{children}</span>}
    </span>
  );
}

/** An error with its message. */
export function Failure({ error }: { error: Error | undefined }) {
  if (!error) return null;
  return (
    <p class="failure" role="alert">
      {error.message}
    </p>
  );
}

const noConnection = "This needs a connection to berth. Try again when the connection is back.";

interface ActionProps {
  run: () => Promise<unknown>;
  children: ComponentChildren;
  kind?: "primary" | "danger" | "plain";
  small?: boolean;
  disabled?: boolean;
}

/** A button for a change. While the change runs, the button is disabled. A refusal is shown beside the button. */
export function Action({ run, children, kind = "plain", small, disabled }: ActionProps) {
  const isBusy = useSignal(false);
  const error = useSignal<Error | undefined>(undefined);
  const click = async () => {
    isBusy.value = true;
    error.value = undefined;
    try {
      await run();
    } catch (cause) {
      if (!(cause instanceof ApiError)) throw cause;
      error.value = cause.code === "unreachable" && isStale.value ? new Error(noConnection) : cause;
    } finally {
      isBusy.value = false;
    }
  };
  return (
    <span class="action">
      <button
        type="button"
        class={small ? `${kind} small` : kind}
        title={isStale.value ? noConnection : undefined}
        disabled={disabled || isBusy.value}
        aria-busy={isBusy.value}
        onClick={click}
      >
        {children}
      </button>
      <Failure error={error.value?.message === noConnection && !isStale.value ? undefined : error.value} />
    </span>
  );
}

/** A window above the page. The browser keeps the focus inside, and Escape closes the window. */
export function Dialog({ title, onClose, children }: { title: string; onClose: () => void; children: ComponentChildren }) {
  const ref = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => ref.current?.showModal(), []);
  return (
    <dialog ref={ref} aria-label={title} onClose={onClose}>
      <header>
        <h2>{title}</h2>
        <button type="button" class="small icon" aria-label="Close" onClick={() => ref.current?.close()}>
          ✕
        </button>
      </header>
      {children}
    </dialog>
  );
}

/** A labelled input of a form. The server's message about the field is below the input, instead of the hint. */
export function Field({
  label,
  hint,
  problem,
  children,
}: {
  label: string;
  hint?: ComponentChildren;
  problem?: string;
  children: JSX.Element;
}) {
  const id = useId();
  return (
    <div class="field">
      <label for={id}>{label}</label>
      {cloneElement(children, { id, "aria-describedby": `${id}-text`, "aria-invalid": !!problem })}
      {problem ? (
        <em id={`${id}-text`} role="alert">
          {problem}
        </em>
      ) : (
        <small id={`${id}-text`}>{hint}</small>
      )}
    </div>
  );
}

/** What a screen shows instead of an empty list: why the list is empty, and what to do. */
export const Empty = ({ children }: { children: ComponentChildren }) => <p class="empty">{children}</p>;

/** A message for screen readers about a change that happened elsewhere on the screen. */
export const announcement = signal("");
