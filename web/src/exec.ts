// A process in a container over a websocket. Each binary message is a frame: one byte with the channel,
// then the content. The operation "exec-in-instance" in the OpenAPI document describes the protocol.
// A kept terminal is a shell in the container that outlives the connection, as in tmux.

export interface Size {
  columns: number;
  rows: number;
}

export interface Spec {
  command: string[];
  env?: { name: string; value: string }[];
  terminal?: boolean;
  size?: Size;
}

export interface Handlers {
  /** Gets output. The server sends at most 512 KiB before the page has called done. */
  onOutput: (bytes: Uint8Array, done: () => void) => void;
  /** Called once: with the exit code, or with a message that says why there is none. */
  onEnd: (end: End) => void;
}

/** isTemporary means that another attempt may succeed: the connection broke, or a server restarts. */
export type End = { code: number } | { problem: string; isTemporary?: boolean };

export interface Process {
  write: (bytes: Uint8Array) => void;
  resize: (size: Size) => void;
  /** Closes the connection. The process ends, unless it runs in a kept terminal. */
  close: () => void;
}

const channel = { stdin: 0, stdout: 1, stderr: 2, resize: 3, ended: 5, acknowledgement: 6 };
const windowSize = 512 * 1024; // bytes of a channel that are sent and not yet acknowledged
const frameSize = 32 * 1024;

/**
 * Shows one of the user's kept terminals in the container of an instance. The command starts only if there is no
 * terminal with this number. Without a command, the terminal is ended.
 */
export function openTerminal(instance: string, terminal: number, spec: Spec, handlers: Handlers): Process {
  const address = new URL(`/berth/v1/instances/${encodeURIComponent(instance)}/exec?terminal=${terminal}`, location.href);
  address.protocol = address.protocol.replace("http", "ws");
  return runOver(new WebSocket(address), spec, handlers);
}

/** Runs the protocol over a websocket that is about to open. */
export function runOver(socket: WebSocket, spec: Spec, { onOutput, onEnd }: Handlers): Process {
  socket.binaryType = "arraybuffer";
  const send = (kind: number, content: Uint8Array) => {
    if (socket.readyState !== WebSocket.OPEN) return;
    const frame = new Uint8Array(content.length + 1);
    frame[0] = kind;
    frame.set(content, 1);
    socket.send(frame);
  };
  const input = inputQueue((bytes) => send(channel.stdin, bytes));
  const acknowledge = acknowledger((content) => send(channel.acknowledgement, content));
  let isEnded = false;
  let unread = 0; // bytes of output for which the page hasn't called done
  const end: Handlers["onEnd"] = (result) => {
    if (!isEnded) onEnd(result);
    isEnded = true;
  };

  socket.onopen = () => {
    socket.send(JSON.stringify(spec));
    input.grant(windowSize);
  };
  socket.onmessage = ({ data }) => {
    const frame = new Uint8Array(data);
    const content = frame.subarray(1);
    if (frame[0] === channel.stdout || frame[0] === channel.stderr) {
      unread += content.length;
      if (unread > 2 * windowSize) {
        end({ problem: "Disconnected: too much output to display" });
        socket.close();
        return;
      }
      onOutput(content, () => {
        unread -= content.length;
        acknowledge(frame[0], content.length);
      });
    } else if (frame[0] === channel.acknowledgement) input.grant(new DataView(data).getUint32(2));
    else if (frame[0] === channel.ended) end(resultOf(content));
  };
  socket.onclose = () => end({ problem: "Lost connection to the instance", isTemporary: true });
  return {
    write: input.add,
    resize: (size) => send(channel.resize, encode(size)),
    close: () => {
      isEnded = true;
      socket.close();
    },
  };
}

const encode = (value: unknown) => new TextEncoder().encode(JSON.stringify(value));

function resultOf(content: Uint8Array): End {
  const { code, error } = JSON.parse(new TextDecoder().decode(content));
  if (!error) return { code };
  return { problem: error.message, ...(error.code === "unavailable" && { isTemporary: true }) };
}

/** Holds input until the server has room. */
function inputQueue(send: (bytes: Uint8Array) => void) {
  const waiting: Uint8Array[] = [];
  let room = 0;
  const flush = () => {
    while (room > 0 && waiting.length) {
      const first = waiting.shift()!;
      const part = first.subarray(0, Math.min(frameSize, room));
      if (part.length < first.length) waiting.unshift(first.subarray(part.length));
      room -= part.length;
      send(part);
    }
  };
  return {
    add(bytes: Uint8Array) {
      if (bytes.length) waiting.push(bytes);
      flush();
    },
    grant(bytes: number) {
      room += bytes;
      flush();
    },
  };
}

/** Returns a function that counts shown bytes, and tells the server a few times per window. */
function acknowledger(send: (content: Uint8Array) => void) {
  const counts = new Map<number, number>();
  return (kind: number, length: number) => {
    const count = (counts.get(kind) ?? 0) + length;
    counts.set(kind, count < windowSize / 4 ? count : 0);
    if (count < windowSize / 4) return;
    const content = new Uint8Array(5);
    content[0] = kind;
    new DataView(content.buffer).setUint32(1, count);
    send(content);
  };
}
