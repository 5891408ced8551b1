// Texts that the user can copy to the clipboard.
import { useSignal } from "@preact/signals";

/** A command for the terminal, with a copy button. */
export function Command({ text }: { text: string }) {
  return (
    <span class="command">
      <code>{text}</code>
      <Copy text={text} />
    </span>
  );
}

/** A command on one line, with a button that copies the command. */
export function CopyLine({ text }: { text: string }) {
  const isCopied = useSignal(false);
  const copy = async () => {
    await copyText(text);
    isCopied.value = true;
    setTimeout(() => (isCopied.value = false), 1500);
  };
  return (
    <div class="copyline">
      <code title={text}>{text}</code>
      <button type="button" class="small" onClick={copy}>
        {isCopied.value ? "Copied" : "Copy"}
      </button>
    </div>
  );
}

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
