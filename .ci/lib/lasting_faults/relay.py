"""A TCP relay that adds latency, for kernels without netem: relay.py IP PORT TARGET_PORT ROUND_TRIP_MS."""

import asyncio
import contextlib
import sys
import time


async def copy_delayed(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, delay: float) -> None:
    chunks: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue()

    async def receive() -> None:
        with contextlib.suppress(OSError):
            while chunk := await reader.read(1 << 16):
                chunks.put_nowait((time.monotonic() + delay, chunk))
        chunks.put_nowait((time.monotonic() + delay, b""))

    receiving = asyncio.create_task(receive())
    while not writer.is_closing():
        due, chunk = await chunks.get()
        await asyncio.sleep(due - time.monotonic())
        if chunk:
            writer.write(chunk)
        else:
            writer.close()
    receiving.cancel()


async def serve(ip: str, port: int, target_port: int, delay: float) -> None:
    async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError), contextlib.closing(writer):
            target_reader, target_writer = await asyncio.open_connection(ip, target_port)
            await asyncio.gather(copy_delayed(reader, target_writer, delay), copy_delayed(target_reader, writer, delay))

    server = await asyncio.start_server(relay, ip, port)
    await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(serve(sys.argv[1], int(sys.argv[2]), int(sys.argv[3]), int(sys.argv[4]) / 2000))
