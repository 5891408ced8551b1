// The terminal emulator (xterm.js) and its connection. This file is loaded with the first terminal. The shell runs in a kept terminal,
// which outlives the connection, as in tmux. Each connection first gets the earlier output again. The container reports its state by
// marks, which are escape sequences in the output: "replayed" (the earlier output is complete), "moved" (another window has taken the
// terminal), and "ended;CODE".
import { FitAddon } from "@xterm/addon-fit";
import { type ITheme, Terminal } from "@xterm/xterm";
import { shellCommand } from "../../commands";
import { type End, openTerminal, type Process } from "../../exec";

export interface Shell {
  /** Shows the terminal again, or opens a new shell after the end of the last one. */
  connect: () => void;
  /** Ends the shell with the programs in its foreground. */
  end: () => void;
  /** Sends keys, such as the sequence of an arrow key. */
  type: (keys: string) => void;
  /** Makes the next typed letter a control character, for keyboards without a control key. */
  setControl: (isOn: boolean) => void;
  /** Disconnects. The shell goes on in the container. */
  close: () => void;
}

/** "lost": the page connects again by itself. "moved": another window shows the terminal. "ended" has a sentence. */
export type ShellState = "connecting" | "open" | "lost" | "moved" | { ended: string };

interface Handlers {
  onState: (state: ShellState) => void;
  onInput: () => void;
}

// "berth shell" starts the same command.
const loginShell = shellCommand("-l");
const env = [
  { name: "TERM", value: "xterm-256color" },
  { name: "COLORTERM", value: "truecolor" },
];

/** Shows the user's kept terminal with a number. */
export function openShell(box: HTMLElement, instance: string, number: number, handlers: Handlers): Shell {
  const terminal = new Terminal({
    scrollback: 10_000,
    fontSize: 13,
    fontFamily: 'ui-monospace, "SF Mono", Menlo, Consolas, monospace',
    theme: themeOf(box),
    cursorBlink: true,
  });
  const stopFitting = fitInto(box, terminal);
  const link = keepConnected(terminal, instance, number, handlers.onState);
  let hasControl = false;
  const type = (keys: string) => {
    const isLetter = hasControl && keys.length === 1;
    link.write(new TextEncoder().encode(isLetter ? String.fromCharCode(keys.toUpperCase().charCodeAt(0) & 31) : keys));
    hasControl = false;
    handlers.onInput();
  };
  terminal.onData(type);
  terminal.onBinary((keys) => link.write(Uint8Array.from(keys, (key) => key.charCodeAt(0))));
  terminal.attachCustomKeyEventHandler((event) => !copySelection(terminal, event));
  const stopTheme = followTheme(() => (terminal.options.theme = themeOf(box)));
  const connect = () => {
    handlers.onState("connecting");
    link.connect();
    terminal.focus();
  };
  connect();
  return {
    connect,
    end: link.end,
    type: (keys) => {
      type(keys);
      terminal.focus();
    },
    setControl: (isOn) => {
      hasControl = isOn;
      terminal.focus();
    },
    close: () => {
      stopTheme();
      stopFitting();
      link.close();
      terminal.dispose();
    },
  };
}

/** The number of the operating system command in which berth-helper sends its marks. */
const markCommand = 7180;
const longestPause = 5000;

/** Connects an emulator to a kept terminal, and connects again whenever the connection breaks. */
function keepConnected(terminal: Terminal, instance: string, number: number, onState: Handlers["onState"]) {
  let process: Process | undefined;
  let mark = ""; // the last mark of this connection; empty while the earlier output is replayed
  let timer: ReturnType<typeof setTimeout> | undefined; // of the next attempt
  let failures = 0;

  const disconnect = () => {
    clearTimeout(timer);
    process?.close();
    [process, timer, mark] = [undefined, undefined, ""];
  };
  const stop = (state: ShellState) => {
    disconnect();
    if (terminal.buffer.active.type === "alternate") terminal.write("\x1b[?1049l"); // a full-screen program was open
    terminal.write("\x1b[0m\x1b[?25h\r\n");
    onState(state);
  };
  const onEnd = (end: End) => {
    if (mark === "moved") stop("moved");
    else if (mark.startsWith("ended;")) stop({ ended: `Shell exited with code ${Number(mark.slice("ended;".length))}.` });
    else if ("problem" in end && !end.isTemporary) stop({ ended: sentence(end.problem) });
    else if ("code" in end && end.code !== 0 && !mark)
      stop({ ended: "Couldn't open the terminal." }); // the output says why
    else {
      disconnect();
      timer = setTimeout(connect, Math.min(250 * 2 ** failures++, longestPause));
      onState("lost");
    }
  };
  const connect = () => {
    disconnect();
    let isFirst = true;
    const own: Process = openTerminal(
      instance,
      number,
      { command: loginShell, env, size: sizeOf(terminal) },
      {
        onOutput: (bytes, done) => {
          if (isFirst) terminal.write("\x18\x1bc"); // the old screen stays until the replay begins
          isFirst = false;
          terminal.write(bytes, done);
        },
        // The emulator reads the output later, and the output has the marks.
        onEnd: (end) => terminal.write("", () => process === own && onEnd(end)),
      },
    );
    process = own;
  };
  terminal.parser.registerOscHandler(markCommand, (text) => {
    if (!process) return true;
    mark = text;
    if (text === "replayed") {
      failures = 0;
      process.resize(sizeOf(terminal));
      onState("open");
    }
    return true;
  });
  terminal.onResize(() => process?.resize(sizeOf(terminal)));
  const hurry = () => timer !== undefined && connect();
  addEventListener("online", hurry);
  return {
    connect,
    // During the replay, the emulator answers old questions of programs. The answers must not reach the shell.
    write: (bytes: Uint8Array) => mark === "replayed" && process?.write(bytes),
    end() {
      disconnect();
      const onEnd = (end: End) => ("problem" in end ? connect() : stop({ ended: "Shell closed." }));
      process = openTerminal(instance, number, { command: [] }, { onOutput: (_, done) => done(), onEnd });
    },
    close() {
      removeEventListener("online", hurry);
      disconnect();
    },
  };
}

const sentence = (message: string) => `${message.charAt(0).toUpperCase()}${message.slice(1)}.`;

/** Calls onChange when the page becomes light or dark, by the system or by the user's choice. */
function followTheme(onChange: () => void): () => void {
  const scheme = matchMedia("(prefers-color-scheme: dark)");
  const choices = new MutationObserver(onChange);
  scheme.addEventListener("change", onChange);
  choices.observe(document.documentElement, { attributes: true });
  return () => {
    scheme.removeEventListener("change", onChange);
    choices.disconnect();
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
  const isDark = Number(color.match(/[\d.]+/)?.[0]) > 127; // the text is light
  const common = { foreground: color, background: backgroundColor, cursor: color };
  if (isDark) return { ...common, selectionBackground: "#3a4a63" };
  return {
    ...common,
    selectionBackground: "#b9d4f5",
    yellow: "#8a5300",
    brightYellow: "#8a5300",
    white: "#5b6472",
    brightWhite: "#1a1f28",
    green: "#14743a",
    brightGreen: "#14743a",
    cyan: "#006a75",
    brightCyan: "#006a75",
  };
}
