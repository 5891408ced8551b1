// Components that copy text to the clipboard.
import { useSignal } from "@preact/signals";

/** How long a button confirms that it has copied the text. */
const confirmationMs = 1500;

/** A shell command shown inline, with a copy icon. */
export function Command({ text }: { text: string }) {
  return (
    <span class="command">
      <code>{text}</code>
      <Copy text={text} />
    </span>
  );
}

/** A shell command on a line of its own, with a button labeled "Copy". */
export function CopyLine({ text }: { text: string }) {
  const copied = useSignal(false);
  const copy = async () => {
    await copyText(text);
    copied.value = true;
    setTimeout(() => (copied.value = false), confirmationMs);
  };

  return (
    <div class="copyline">
      <code title={text}>{text}</code>
      <button type="button" class="small" onClick={copy}>
        {copied.value ? "Copied" : "Copy"}
      </button>
    </div>
  );
}

/** A button that copies text, such as an ID or a command. */
export function Copy({ text, label }: { text: string; label?: string }) {
  const copied = useSignal(false);
  const copy = async () => {
    await copyText(text);
    copied.value = true;
    setTimeout(() => (copied.value = false), confirmationMs);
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

/** Two sheets of paper. It's an SVG because many fonts lack the Unicode symbol for copying. */
const CopyIcon = () => (
  <svg
    viewBox="0 0 16 16"
    width="14"
    height="14"
    fill="none"
    stroke="currentColor"
    stroke-width="1.4"
    aria-hidden="true"
  >
    <rect x="5.5" y="5.5" width="8" height="8" rx="1.5" />
    <path d="M3.5 10.5h-.5a1 1 0 0 1-1-1V3a1 1 0 0 1 1-1h6.5a1 1 0 0 1 1 1v.5" />
  </svg>
);

/** Copies text to the clipboard. It also works on pages without TLS, where browsers have no clipboard API. */
export async function copyText(text: string) {
  if (navigator.clipboard) return navigator.clipboard.writeText(text);

  // Copy from a temporary field instead. It goes inside the open dialog, if any, or else it couldn't be focused.
  const field = document.createElement("textarea");
  field.value = text;
  const parent = document.querySelector("dialog:modal") ?? document.body;
  parent.append(field);

  field.select();
  document.execCommand("copy");
  field.remove();
}
