import assert from "node:assert/strict";
import { test } from "node:test";
import { type Handlers, runOver } from "./exec";

/** A websocket whose other side is the test. */
class Socket {
  readyState = 1;
  sent: Uint8Array[] = [];
  onopen = () => {};
  onclose = () => {};
  onmessage = (_: { data: ArrayBuffer }) => {};
  send(message: string | Uint8Array) {
    if (typeof message !== "string") this.sent.push(message);
  }
  close() {}
  receive(...frame: number[]) {
    this.onmessage({ data: new Uint8Array(frame).buffer });
  }
}

Object.assign(globalThis, { WebSocket: { OPEN: 1 } });

function start(handlers: Partial<Handlers>) {
  const socket = new Socket();
  const process = runOver(
    socket as unknown as WebSocket,
    { command: ["sh"] },
    { onOutput: (_, done) => done(), onEnd: () => {}, ...handlers },
  );
  socket.onopen();
  return { socket, process };
}

test("input waits until the server has room", () => {
  const { socket, process } = start({});
  process.write(new Uint8Array(600 * 1024));
  const sent = () => socket.sent.reduce((sum, frame) => sum + frame.length - 1, 0);
  assert.equal(sent(), 512 * 1024);
  socket.receive(6, 0, 0, 1, 0, 0); // 64 KiB were read
  assert.equal(sent(), 576 * 1024);
});

test("output is acknowledged when it is shown", () => {
  const shown: (() => void)[] = [];
  const { socket } = start({ onOutput: (_, done) => shown.push(done) });
  for (let frame = 0; frame < 4; frame++) socket.receive(1, ...new Array(32 * 1024).fill(120));
  assert.equal(socket.sent.length, 0);
  for (const done of shown) done();
  assert.deepEqual([...socket.sent[0]], [6, 1, 0, 2, 0, 0]);
});

test("the end is reported once", () => {
  const ends: unknown[] = [];
  const { socket } = start({ onEnd: (end) => ends.push(end) });
  socket.receive(5, ...new TextEncoder().encode('{"code":3}'));
  socket.onclose();
  assert.deepEqual(ends, [{ code: 3 }]);
  const broken = start({ onEnd: (end) => ends.push(end) });
  broken.socket.onclose();
  assert.equal(ends.length, 2);
});

test("a node that ignores the window is refused", () => {
  const ends: unknown[] = [];
  const shown: number[] = [];
  const { socket } = start({ onOutput: (bytes) => shown.push(bytes.length), onEnd: (end) => ends.push(end) });
  for (let frame = 0; frame < 33; frame++) socket.receive(1, ...new Array(32 * 1024).fill(120));
  assert.equal(shown.length, 32);
  assert.equal(ends.length, 1);
});
