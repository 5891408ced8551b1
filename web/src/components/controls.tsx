// Buttons, dialogs and the fields of forms.
import { useSignal } from "@preact/signals";
import { cloneElement, type ComponentChildren, type JSX } from "preact";
import { useId, useLayoutEffect, useRef } from "preact/hooks";
import { ApiError } from "../api";
import { isStale } from "../live";
import { Failure } from "./placeholders";

const noConnection = "Not connected to berth. Try again after it reconnects.";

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

interface SegmentsProps<T> {
  label: string;
  options: readonly (readonly [value: T, text: ComponentChildren])[];
  value: T;
  onChange: (value: T) => void;
}

/** A choice of one of a few values. */
export function Segments<T extends string | number>({ label, options, value, onChange }: SegmentsProps<T>) {
  return (
    <div class="segments" role="group" aria-label={label}>
      {options.map(([option, text]) => (
        <button key={option} type="button" aria-pressed={option === value} onClick={() => onChange(option)}>
          {text}
        </button>
      ))}
    </div>
  );
}
