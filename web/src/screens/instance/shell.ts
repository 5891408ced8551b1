// The terminal emulator and its connection. This file is loaded with the first terminal.
import { FitAddon } from "@xterm/addon-fit";
import { type ITheme, Terminal } from "@xterm/xterm";
import { shellCommand } from "../../commands";
import { type Process, startProcess } from "../../exec";

export interface Shell {
  /** Opens a new shell after the end of the last one. */
  connect: () => void;
  /** Sends keys, such as the sequence of an arrow key. */
  type: (keys: string) => void;
  /** Makes the next typed letter a control character, for keyboards without a control key. */
  setControl: (isOn: boolean) => void;
  close: () => void;
}

interface Handlers {
  onOpen: () => void;
  /** Gets a sentence that says why the shell has ended. */
  onEnd: (reason: string) => void;
  onInput: () => void;
}

// "berth shell" starts the same command.
const loginShell = shellCommand("-l");
const env = [
  { name: "TERM", value: "xterm-256color" },
  { name: "COLORTERM", value: "truecolor" },
];

export function openShell(box: HTMLElement, instance: string, handlers: Handlers): Shell {
  const terminal = new Terminal({ scrollback: 10_000, fontSize: 13, fontFamily: 'ui-monospace, "SF Mono", Menlo, Consolas, monospace', theme: themeOf(box), cursorBlink: true });
  const stopFitting = fitInto(box, terminal);
  let process: Process | undefined;
  let hasControl = false;

  const connect = () => {
    let isOpen = false;
    process = startProcess(
      instance,
      { command: loginShell, env, terminal: true, size: sizeOf(terminal) },
      {
        onOutput: (bytes, done) => {
          if (!isOpen) handlers.onOpen();
          isOpen = true;
          terminal.write(bytes, done);
        },
        onEnd: (end) => {
          process = undefined;
          if (terminal.buffer.active.type === "alternate") terminal.write("\x1b[?1049l"); // a full-screen program was open
          terminal.write("\x1b[0m\x1b[?25h\r\n");
          handlers.onEnd("problem" in end ? end.problem : `The shell has ended with exit code ${end.code}.`);
        },
      },
    );
    terminal.focus();
  };

  const type = (keys: string) => {
    const isLetter = hasControl && keys.length === 1;
    process?.write(new TextEncoder().encode(isLetter ? String.fromCharCode(keys.toUpperCase().charCodeAt(0) & 31) : keys));
    hasControl = false;
    handlers.onInput();
  };
  terminal.onData(type);
  terminal.onBinary((keys) => process?.write(Uint8Array.from(keys, (key) => key.charCodeAt(0))));
  terminal.onResize(() => process?.resize(sizeOf(terminal)));
  terminal.attachCustomKeyEventHandler((event) => !copySelection(terminal, event));
  const scheme = matchMedia("(prefers-color-scheme: dark)");
  const changeTheme = () => (terminal.options.theme = themeOf(box));
  scheme.addEventListener("change", changeTheme);
  connect();
  return {
    connect,
    type: (keys) => {
      type(keys);
      terminal.focus();
    },
    setControl: (isOn) => {
      hasControl = isOn;
      terminal.focus();
    },
    close: () => {
      scheme.removeEventListener("change", changeTheme);
      stopFitting();
      process?.close();
      terminal.dispose();
    },
  };
}

const sizeOf = ({ cols, rows }: Terminal) => ({ columns: cols, rows });

/** Opens the terminal in an element, and follows the size of the element. */
function fitInto(box: HTMLElement, terminal: Terminal): () => void {
  const fit = new FitAddon();
  terminal.loadAddon(fit);
  terminal.open(box);
  fit.fit();
  const resizes = new ResizeObserver(() => {
    if (box.clientWidth) fit.fit(); // the terminal has no size while another tab is shown
  });
  resizes.observe(box);
  return () => resizes.disconnect();
}

/** Ctrl+C copies a selected text. Without a selection, the program gets the key. */
function copySelection(terminal: Terminal, event: KeyboardEvent): boolean {
  if (event.type !== "keydown" || !event.ctrlKey || event.key.toLowerCase() !== "c" || !terminal.hasSelection()) return false;
  document.execCommand("copy"); // the terminal answers the event with its selection; also works on pages without TLS
  terminal.clearSelection();
  event.preventDefault();
  return true;
}

/** Returns the colours of the page for the terminal. */
function themeOf(box: HTMLElement): ITheme {
  const { color, backgroundColor } = getComputedStyle(box);
  const isDark = matchMedia("(prefers-color-scheme: dark)").matches;
  const common = { foreground: color, background: backgroundColor, cursor: color };
  if (isDark) return { ...common, selectionBackground: "#3a4a63" };
  return { ...common, selectionBackground: "#b9d4f5", yellow: "#8a5300", brightYellow: "#8a5300", white: "#5b6472", brightWhite: "#1a1f28", green: "#14743a", brightGreen: "#14743a", cyan: "#006a75", brightCyan: "#006a75" };
}
