// Buttons, dialogs and form fields.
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

/** A button that runs an action. It's disabled while the action runs, and any error appears next to it. */
export function Action({ run, children, kind = "plain", small, disabled }: ActionProps) {
  const busy = useSignal(false);
  const error = useSignal<Error | undefined>(undefined);

  const click = async () => {
    busy.value = true;
    error.value = undefined;

    try {
      await run();
    } catch (cause) {
      if (!(cause instanceof ApiError)) throw cause;

      // isStale means that the whole page has lost its connection, not only this request.
      const disconnected = cause.code === "unreachable" && isStale.value;
      error.value = disconnected ? new Error(noConnection) : cause;
    } finally {
      busy.value = false;
    }
  };

  // The "not connected" error goes away by itself when the connection is back.
  const reconnected = error.value?.message === noConnection && !isStale.value;

  return (
    <span class="action">
      <button
        type="button"
        class={small ? `${kind} small` : kind}
        title={isStale.value ? noConnection : undefined}
        disabled={disabled || busy.value}
        aria-busy={busy.value}
        onClick={click}
      >
        {children}
      </button>
      <Failure error={reconnected ? undefined : error.value} />
    </span>
  );
}

interface DialogProps {
  title: string;
  onClose: () => void;
  children: ComponentChildren;
}

/** A modal dialog. The browser keeps the focus inside it, and Escape closes it. */
export function Dialog({ title, onClose, children }: DialogProps) {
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

interface FieldProps {
  label: string;
  hint?: ComponentChildren;
  problem?: string;
  children: JSX.Element;
}

/** A labeled form input. If the server reported a problem with the field, that replaces the hint below the input. */
export function Field({ label, hint, problem, children }: FieldProps) {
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

/** A segmented control for choosing one of a few values. */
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
