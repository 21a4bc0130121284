import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempDisposableSync, symlinkSync } from "node:fs";
import net from "node:net";
import { tmpdir } from "node:os";
import { delimiter, join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { Redis } from "ioredis";
import { Limiter } from "stint";

const BINARY = process.env.STINT_BIN ?? fileURLToPath(new URL("../../../bin/stint", import.meta.url));

// The package ignores fake timers, as fake-timers.test.mjs shows in processes of their own. Here it follows them.
const { clock } = await import(new URL("clock.js", import.meta.resolve("stint")));
Object.assign(clock, {
  setTimeout: (callback, ms) => setTimeout(callback, ms),
  setInterval: (callback, ms) => setInterval(callback, ms),
  clearTimer: (timer) => timer?.close(), // a fake clearTimeout would ignore a real timer
  readWall: () => Date.now(),
  readMonotonic: () => performance.now(),
});

/** A clock that stands still, so that nothing refills during a test. */
export const FROZEN = ["--enable-debug-command", "--debug-clock", "1893501000000000000"];

/** Starts a server. `send` runs a command on a plain connection. */
export async function startServer(args = FROZEN, redisOptions = {}) {
  const child = spawn(BINARY, ["--addr", "127.0.0.1:0", "--durability", "none", "--event-loops", "2", ...args], { stdio: ["ignore", "ignore", "pipe"] });
  const ports = [];
  await new Promise((resolve, reject) => {
    let log = "";
    child.on("error", reject).on("close", () => reject(new Error(`the server has ended: ${log}`)));
    createInterface(child.stderr).on("line", (line) => {
      log += `${line}\n`;
      const port = /msg=listening addr=\S*:(\d+)/.exec(line)?.[1];
      if (line.includes("msg=listening") && ports.push(Number(port)) > args.filter((arg) => arg === "--addr").length) resolve();
    });
  });
  const redis = new Redis(ports[0], "127.0.0.1", redisOptions);
  const send = (...command) => redis.call(...(command.length === 1 ? command[0].split(" ") : command));
  return {
    ports,
    port: ports[0],
    url: `redis://127.0.0.1:${ports[0]}`,
    send,
    used: async (key) => fields((await send("INSPECT", key)) ?? []).used ?? 0,
    async stop() {
      redis.disconnect();
      child.kill();
      await once(child, "exit");
    },
  };
}

/** Lets stint/testing find the binary under test, whatever its name. */
export function putServerOnPath() {
  const { path, remove } = mkdtempDisposableSync(join(tmpdir(), "stint-"));
  process.on("exit", remove);
  symlinkSync(resolve(BINARY), join(path, "stint"));
  process.env.PATH = path + delimiter + process.env.PATH;
}

export function fields(reply) {
  return Object.fromEntries(reply.flatMap((name, i) => (i % 2 ? [] : [[name, reply[i + 1]]])));
}

export function newLimiter(t, urls, options) {
  const limiter = new Limiter(urls, options);
  t.after(() => limiter.close());
  return limiter;
}

/** Collects what is logged. The lines which say that final costs are queued go to `warnings`. */
export function captureLog(t, warnings = []) {
  const lines = [];
  t.mock.method(console, "error", (line) => String(line).startsWith("stint:") && (line.startsWith("stint: final costs are queued") ? warnings : lines).push(line));
  return lines;
}

/** Serves TCP on loopback until the test ends. */
export async function listen(t, onSocket, port = 0) {
  const sockets = new Set();
  const server = net.createServer({ noDelay: true }, (socket) => {
    sockets.add(socket.on("error", () => {}).on("close", () => sockets.delete(socket)));
    onSocket(socket);
  });
  await once(server.listen(port, "127.0.0.1"), "listening");
  const hangUp = () => sockets.forEach((socket) => socket.destroy());
  const stop = () => (server.close(), hangUp());
  t.after(stop);
  return { port: server.address().port, url: `127.0.0.1:${server.address().port}`, sockets, hangUp, stop };
}

/** Serves HTTP on loopback until the test ends, and returns the URL. */
export async function serveHttp(t, httpServer) {
  await once(httpServer.listen(0, "127.0.0.1"), "listening");
  t.after(() => httpServer.close().closeAllConnections());
  return `http://127.0.0.1:${httpServer.address().port}`;
}

/**
 * Forwards to a server, and collects the commands in `sent`. After `loseReply(word)`, the next command with that word is applied, and the
 * connection closes before its reply.
 */
export async function startProxy(t, port) {
  let word;
  const sent = [];
  const proxy = await listen(t, (client) => {
    const server = net.connect({ port, host: "127.0.0.1", noDelay: true }).on("error", () => {});
    let lose = false;
    client.on("close", () => server.destroy()).on("data", (data) => {
      if (word && data.includes(word)) [lose, word] = [true, undefined];
      sent.push(String(data));
      server.write(data);
    });
    server.on("data", (data) => (lose ? client.destroy() : client.write(data)));
  });
  return { ...proxy, sent, loseReply: (next) => (word = next) };
}

export const turn = () => new Promise(setImmediate);

/** Lets I/O run until the condition holds. */
export async function until(condition) {
  const end = process.uptime() + 10; // tests replace the other clocks
  while (!(await condition())) {
    if (process.uptime() > end) throw new Error(`never happened: ${condition}`);
    await turn();
  }
}
