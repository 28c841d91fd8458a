/** The one WebSocket to the manager: it carries the frames of all calls, and is opened again when it breaks. */
import { create, fromBinary, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { computed, effect, signal } from "@preact/signals";
import { RequestFrameSchema, type ResponseFrame, ResponseFrameSchema } from "@proto/web_socket_pb";
import { endSession, session, socketProtocols } from "./session";

const SESSION_ENDED = 4401;
/** The manager sends a frame every two seconds. A machine that loses power closes nothing, so silence must tell. */
const SILENCE_MS = 8000;
const FIRST_RETRY_MS = 250;
const LONGEST_RETRY_MS = 3000;
const BROKEN = create(ResponseFrameSchema, {
  status: {
    code: "UNAVAILABLE",
    message:
      "The connection to the manager was lost before it answered. Check whether this took effect; if not, try again.",
  },
});

/** Whether calls can be made. */
export const connected = signal(false);

const receivers = new Map<number, (frame: ResponseFrame) => void>();
let socket: WebSocket | undefined;
let timer: number | undefined;
let retryMs = FIRST_RETRY_MS;
let lastCall = 0;
let heardAt = 0;

/** Return when the last frame came, in milliseconds of this browser's clock. */
export function lastHeard(): number {
  return heardAt;
}

/** Keep the socket open for as long as someone is logged in. */
export function connectWhileLoggedIn(): void {
  const user = computed(() => session.value?.user);
  effect(() => {
    if (!user.value) return;
    connect();
    return disconnect;
  });
}

/** Return the number for a new call, whose frames go to `receive` up to the one with its status. */
export function addCall(receive: (frame: ResponseFrame) => void): number {
  receivers.set(++lastCall, receive);
  return lastCall;
}

/** Send a frame of a call, unless that call has ended. */
export function sendFrame(frame: MessageInitShape<typeof RequestFrameSchema> & { call: number }): void {
  if (!receivers.has(frame.call)) return;
  if (frame.cancel) receivers.delete(frame.call);
  if (socket?.readyState !== WebSocket.OPEN) return;
  socket.send(toBinary(RequestFrameSchema, create(RequestFrameSchema, frame)));
}

function connect(): void {
  socket = new WebSocket(`${location.origin.replace(/^http/, "ws")}/socket`, socketProtocols());
  socket.binaryType = "arraybuffer";
  socket.onopen = () => {
    connected.value = true;
  };
  socket.onmessage = (event) => deliver(fromBinary(ResponseFrameSchema, new Uint8Array(event.data)));
  socket.onclose = (event) => (event.code === SESSION_ENDED ? endSession(event.reason) : reconnect());
  schedule(reconnect, SILENCE_MS);
}

function deliver(frame: ResponseFrame): void {
  heardAt = Date.now();
  retryMs = FIRST_RETRY_MS;
  schedule(reconnect, SILENCE_MS);
  const receive = receivers.get(frame.call);
  if (frame.status) receivers.delete(frame.call);
  receive?.(frame);
}

function disconnect(): void {
  clearTimeout(timer);
  if (socket) {
    socket.onopen = socket.onmessage = socket.onclose = null;
    socket.close();
    socket = undefined;
  }
  for (const receive of receivers.values()) receive(BROKEN);
  receivers.clear();
  connected.value = false;
}

function reconnect(): void {
  disconnect();
  schedule(connect, retryMs);
  retryMs = Math.min(2 * retryMs, LONGEST_RETRY_MS);
}

function schedule(next: () => void, delayMs: number): void {
  clearTimeout(timer);
  timer = setTimeout(next, delayMs);
}
