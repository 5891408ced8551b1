// The parts of an item in the list "Needs attention" on the home screen.
import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { Dialog } from "../../components/controls";
import { CopyLine } from "../../components/copy";
import { isPlainCommand, withAdvice } from "../../format";
import { sumOf } from "../../lists";

export function AttentionItem({
  sign,
  action,
  children,
}: {
  sign: ComponentChildren;
  action?: ComponentChildren;
  children: ComponentChildren;
}) {
  return (
    <li>
      {sign}
      <p>{children}</p>
      <div>{action}</div>
    </li>
  );
}

/** A button that opens a dialog. */
export function DialogButton({ text, title, children }: { text: string; title: string; children: ComponentChildren }) {
  const isOpen = useSignal(false);
  return (
    <>
      <button type="button" class="small" onClick={() => (isOpen.value = true)}>
        {text}
      </button>
      {isOpen.value && (
        <Dialog title={title} onClose={() => (isOpen.value = false)}>
          <div class="content">{children}</div>
        </Dialog>
      )}
    </>
  );
}

export function Advice({ command, more, ...parts }: { message: string; cause?: string; advice?: string; command?: string; more?: string }) {
  const whole = withAdvice(parts);
  const line = isPlainCommand(command) ? command : more;
  const text = command && line === command && whole.endsWith(command) ? whole.slice(0, -command.length).trimEnd() || whole : whole; // not twice
  return (
    <>
      <p class="reason">{capitalize(text)}</p>
      {line && <CopyLine text={line} />}
    </>
  );
}
export const capitalize = (text: string) => `${text[0].toUpperCase()}${text.slice(1)}`;

export const countGpus = (items: { gpus: number[] }[]) => sumOf(items, ({ gpus }) => gpus.length);
