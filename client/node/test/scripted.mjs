// Scripted nodes, and virtual time.
import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import { Limiter, Unavailable } from "stint";
import { rateLimit } from "stint/express";
import { captureLog, listen, turn } from "./helpers.mjs";

const OTHER_LISTENERS = process.listeners("exit");

export const TICK_MS = 100;
export const DOWN = new Error("CLUSTERDOWN no leader");
export const decision = (reason = "ok", allowed = 1) => [allowed ? 200 : 503, [], "", 0, [["api", allowed, 20, 19, 0, 600, reason]]];

export function encode(value) {
  if (value === null) return "$-1\r\n";
  if (value instanceof Error) return `-${value.message}\r\n`;
  if (Array.isArray(value)) return `*${value.length}\r\n${value.map(encode).join("")}`;
  return typeof value === "number" ? `:${value}\r\n` : `$${value.length}\r\n${value}\r\n`;
}

/**
 * A node that replies to each command but HELLO with what `node.reply` returns. After undefined, the connection is silent. The probes
 * of policies go to `node.probe` and `node.probes` instead.
 */
export async function startNode(t, reply = () => decision(), port = 0) {
  const node = { reply, hello: [], commands: [], probe: () => new Error("ERR unknown policy"), probes: [], connections: 0 };
  const serve = (socket) => {
    node.connections++;
    let [lines, rest, silent] = [[], "", false];
    socket.on("data", (data) => {
      lines = lines.concat((rest + data).split("\r\n"));
      rest = lines.pop();
      while (lines.length > 2 * Number(lines[0]?.slice(1))) {
        const command = lines.splice(0, 1 + 2 * Number(lines[0].slice(1))).filter((_, i) => i > 0 && i % 2 === 0);
        const [received, respond] = command[2] === "stint-require" ? [node.probes, node.probe] : [node.commands, node.reply];
        if (command[0] !== "hello") received.push(command);
        const answer = command[0] === "hello" ? node.hello : respond(command, socket);
        if (!(silent ||= answer === undefined)) socket.write(encode(answer));
      }
    });
  };
  return Object.assign(node, await listen(t, serve, port));
}

/** Returns a limiter, and `pass`, which advances virtual time and lets loopback I/O finish between the ticks. */
export function setUp(t, nodes, options) {
  t.mock.timers.enable({ apis: ["setInterval", "setTimeout", "Date"], now: 1e12 });
  performance.now = () => Date.now() - 1e12; // a mock would record each call
  t.after(() => delete performance.now);
  const settle = async () => {
    for (let i = 0; i < 12; i++) await turn();
  };
  const pass = async (ms) => {
    for (await settle(); ms > 0; ms -= TICK_MS) await settle(t.mock.timers.tick(TICK_MS));
  };
  const limiter = new Limiter(nodes.map((node) => node.url), options);
  // Or the exit would flush what a test has left queued, for which there are no timers any more.
  t.after(() => {
    t.mock.method(console, "error", () => {});
    for (const listener of process.listeners("exit")) if (!OTHER_LISTENERS.includes(listener)) listener();
  });
  return { limiter, pass };
}

/** Returns a limiter with a node that replies to `perTick` commands in each tick. It also works off those of closed connections. */
export async function setUpSlowNode(t, perTick, options) {
  const pending = [];
  const node = await startNode(t, (command, socket) => void pending.push({ command, socket }));
  node.perTick = perTick;
  node.decide = ([name]) => (name === "check" ? decision() : 1);
  const { limiter, pass } = setUp(t, [node], options);
  captureLog(t);
  const run = async (ms, onTick) => {
    for (; ms > 0; ms -= TICK_MS) {
      onTick?.();
      await pass(TICK_MS);
      for (const { command, socket } of pending.splice(0, node.perTick)) socket.write(encode(node.decide(command)));
    }
    await pass(0);
  };
  const burst = (count, key = "x") => Array.from({ length: count }, () => watch(limiter.limit("api", key)));
  return { node, limiter, run, burst };
}

export const isOverloaded = ({ error }) => error instanceof Unavailable && error.name === "Unavailable" && /overloaded/.test(error.message);
export const isOutage = ({ error }) => error instanceof Unavailable && !/overloaded/.test(error.message);
export const countCommands = (node, want) => node.commands.filter(([name]) => name === want).length;

/** Returns an object that gets the promise's `value` or `error`, and the virtual time that it took. */
export function watch(promise) {
  const [outcome, began] = [{}, Date.now()];
  promise.then((value) => ({ value }), (error) => ({ error })).then((got) => Object.assign(outcome, got, { ms: Date.now() - began }));
  return outcome;
}

export function assertOutcome(outcome, want, leastMs, mostMs = leastMs) {
  if (typeof want === "function") assert.equal(outcome.error?.constructor, want, String(outcome.error));
  else assert.equal(outcome.value?.reason, want, String(outcome.error));
  assert.ok(outcome.ms >= leastMs && outcome.ms <= mostMs, `took ${outcome.ms} ms`);
}

/** Passes a request to middleware. The result gets the `statusCode`, which is 200 if the handler runs. */
export function sendRequest(options, ip = "192.0.2.1") {
  const response = Object.assign(new EventEmitter(), { setHeader() {}, getHeader() {}, destroy() {}, end: () => response.emit("finish") });
  rateLimit(options)({ ip, headers: {}, socket: new EventEmitter() }, response, (error) => (response.statusCode = error ? 500 : 200));
  return response;
}
