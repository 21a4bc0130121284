import { once } from "node:events";
import net, { type Socket } from "node:net";
import tls, { type TLSSocket } from "node:tls";
import { AbstractConnector, Command, Redis, ReplyError } from "ioredis";
import { version } from "ioredis/package.json";
import { clock } from "../clock.js";
import { AuthError, InternalError, InvalidRequest, StintError, Unavailable } from "../errors.js";
import { IS_WORKERD } from "../runtime.js";
import type { Endpoint } from "./endpoint.js";
import { decodeErrorReply, makeError } from "./replies.js";

// ioredis is used only to encode and parse. Its own commands, offline queue and retries are disabled, because Transport must know
// about every attempt.
const OPTIONS = {
  lazyConnect: true,
  retryStrategy: () => null,
  autoResendUnfulfilledCommands: false,
  enableOfflineQueue: false,
  enableReadyCheck: false,
  disableClientInfo: true,
  maintNotifications: "disabled",
  protocol: 2,
  connectTimeout: 0, // ioredis's timeout would include time in which the event loop was blocked
  stringNumbers: version.startsWith("5."), // the parser of ioredis 5 rounds integers near 2^53
} as const;

const AS_TEXT = { replyEncoding: "utf8" } as const;
const NO_ARGS: string[] = [];

/** Reports whether an error is the server's reply, as opposed to a failure of the connection. */
export function isErrorReply(error: Error): boolean {
  return error instanceof ReplyError;
}

/** Gives ioredis a socket. The default connector waits for process.nextTick, which Jest's fake timers hold back. */
class Connector extends AbstractConnector {
  readonly #dial: () => Promise<Socket>;

  constructor(options: unknown) {
    super(0);
    this.#dial = (options as { dial: () => Promise<Socket> }).dial;
  }

  connect(): Promise<Socket> {
    return this.#dial();
  }
}

/** One connection to a node. It is never reopened, and does not keep the process alive once it is established. */
export class Connection {
  readonly #redis: Redis;
  readonly #endpoint: Endpoint;
  readonly #onClose: (error: StintError) => void;
  /**
   * Collects encoded commands for one write. ioredis's Pipeline is not used, because it withholds all replies until the last
   * arrives.
   */
  readonly #batch: NonNullable<Parameters<Redis["sendCommand"]>[1]>;
  #socket?: Socket;
  /** The TCP socket: `#socket` itself, or the socket underneath TLS. Unset for a Unix socket. */
  #tcp?: Socket;
  #unsent = "";
  #error?: StintError;

  /** Calls onReady when the node has replied to the handshake, and onClose once, whoever closes the connection. */
  constructor(endpoint: Endpoint, fallback: boolean, onReady: () => void, onClose: (error: StintError) => void) {
    this.#endpoint = endpoint;
    this.#onClose = onClose;
    const options = { ...OPTIONS, ...endpoint.socket, Connector, dial: () => this.#dial(greet) };
    // Inferring the type argument takes the compiler many seconds.
    this.#redis = new Redis<"legacy">(options);
    this.#batch = { isPipeline: true, destination: { redis: this.#redis }, write: (text: string | Buffer) => (this.#unsent += text as string) };
    const close = (error: Error) => this.close(error);
    const greet = () => void this.#handshake(fallback).then(() => this.#error ?? onReady(), close);
    this.#redis.on("error", close);
    this.#redis.connect().catch(close);
  }

  get connecting(): boolean {
    return this.#socket?.connecting ?? true;
  }

  get writable(): boolean {
    return this.#socket?.writable ?? false;
  }

  /** Adds a command to the next `flush`. */
  send(name: string, args: string[]): Promise<unknown> {
    const command = new Command(name, NO_ARGS, AS_TEXT);
    command.args = args; // the constructor would flatten and convert them, which is slow
    this.#redis.sendCommand(command, this.#batch);
    return command.promise;
  }

  flush(): void {
    if (this.#unsent !== "") this.#socket?.write(this.#unsent);
    this.#unsent = "";
  }

  /**
   * Closes at once. Outstanding commands are rejected in their order, in a later tick. A connection that is not idle is closed
   * with a TCP reset. Otherwise the kernel would deliver buffered commands when a partition heals, and they would be charged
   * again.
   */
  close(reason: Error | string, isIdle = false): void {
    if (this.#error) return;
    this.#error = this.#classifyError(typeof reason === "string" ? new Error(reason) : reason);
    // Reset only an open socket. Node defers the reset of a connecting socket, and fails it for an ended socket.
    if (!isIdle && this.writable && this.#tcp?.readyState === "open") this.#tcp.resetAndDestroy();
    this.#socket?.destroy();
    this.#onClose(this.#error);
  }

  async #dial(onConnect: () => void): Promise<Socket> {
    const address = this.#endpoint.socket;
    const secure = "tls" in address && address.tls;
    const options = { ...address, ...secure };
    // workerd cannot put TLS on a socket that is connected already.
    const startsSecure = secure && IS_WORKERD;
    let socket = this.#adoptSocket(startsSecure ? tls.connect(options) : net.connect(options));
    if ("port" in address && !startsSecure) this.#tcp = socket;
    if (secure && !startsSecure) {
      // Connect before starting TLS. Node replaces the socket's handle for each address that it tries, and crashes if TLS has
      // wrapped a replaced handle.
      await once(socket, "connect");
      socket = this.#adoptSocket(tls.connect({ host: address.host, ...secure, socket }));
      deferConnect(socket);
    }
    socket.once(secure ? "secureConnect" : "connect", () => {
      socket.unref(); // connecting may have replaced the socket's handle
      // By the next event loop iteration, ioredis has also seen the event and accepts commands.
      clock.setImmediate(onConnect);
    });
    return socket;
  }

  /** Listens to the socket directly, because ioredis emits status changes through process.nextTick, which tests may fake. */
  #adoptSocket(socket: Socket): Socket {
    socket.on("error", (error: Error) => this.close(error));
    socket.on("close", () => this.close("the connection was closed"));
    this.#socket = socket;
    socket.unref(); // not chained, because unref returns nothing in workerd
    return socket;
  }

  async #handshake(fallback: boolean): Promise<void> {
    const { auth, db } = this.#endpoint;
    // Always send HELLO to prove that the node is running, because the kernel also accepts connections for a frozen process.
    const replies = Promise.all([
      auth.length > 0 && this.send("auth", auth),
      this.send("hello", fallback ? ["2", "FALLBACK"] : ["2"]).catch((error: Error) => {
        // Ignore a rejection of FALLBACK. The first call reports more clearly that the server is not stint.
        if (!isErrorReply(error) || !(makeError(decodeErrorReply(error.message)) instanceof InvalidRequest)) throw error;
      }),
      db !== "0" && this.send("select", [db]),
    ]);
    this.flush();
    await replies;
  }

  #classifyError(error: NodeJS.ErrnoException): StintError {
    // A server that rejects a connection replies before the first command. ioredis wraps that reply in an internal error.
    const reply = isErrorReply(error) ? error.message : /Last error: (.*)/.exec(error.message)?.[1];
    const message = `${this.#endpoint.name}: ${reply ?? (error.message.trim() || error.code)}`;
    if (reply !== undefined) return makeError(decodeErrorReply(reply), message);
    const unexpected = error instanceof TypeError || error instanceof RangeError || error instanceof ReferenceError;
    if (unexpected) return new InternalError(`${this.#endpoint.name}: internal error in the client library: ${String(error)}`, { cause: error });
    const untrusted = (this.#socket as TLSSocket | undefined)?.authorizationError || /^ERR_(OSSL|SSL_.*(CERTIFICATE|UNKNOWN_CA|WRONG_VERSION|HANDSHAKE_FAILURE|PROTOCOL_VERSION))/.test(error.code ?? "");
    return new (untrusted ? AuthError : Unavailable)(message, { cause: error });
  }
}

/**
 * Makes a TLS socket appear to be connecting for one more event loop iteration. Otherwise ioredis would wait for process.nextTick
 * instead of the handshake.
 */
function deferConnect(socket: Socket): void {
  Object.assign(socket, { connecting: true });
  clock.setImmediate(() => {
    Object.assign(socket, { connecting: false });
    socket.emit("connect");
  });
}

/** Reports whether a connection failed because nothing listens at the address. */
export function isConnectionRefused(error: StintError | undefined): boolean {
  const cause = error?.cause as (NodeJS.ErrnoException & { errors?: NodeJS.ErrnoException[] }) | undefined;
  return (cause?.errors ?? [cause]).some((e) => e?.code === "ECONNREFUSED" || e?.code === "ENOENT");
}
